//! The records of one node: reads them from Ironic, and then either predicts what baton will do
//! with them or creates them in baton.

use super::Move;
use super::draft::{self, Draft};
use super::records::{Collection, Outcome, Record, is_empty, is_masked, remove_masked, text};
use crate::doctor::fetch_with;
use crate::{AdminClient, ClientError, list};
use baton_admin_types::LoginTestRequest;
use serde_json::{Value, json};

static NODES: Collection = Collection::new("nodes", "node").indirect(&[
    "allocation_uuid",
    "maintenance",
    "maintenance_reason",
    "protected",
    "protected_reason",
    "provision_state",
    "target_raid_config",
    "traits",
]);

/// The collections whose records belong to a node, in the order of their creation.
pub(super) static PARTS: [Collection; 4] = [
    Collection::new("portgroups", "port group").indirect(&["internal_info", "dynamic_portgroup"]),
    Collection::new("ports", "port").indirect(&["internal_info"]),
    Collection::new("volume/connectors", "volume connector"),
    Collection::new("volume/targets", "volume target"),
];

static ALLOCATIONS: Collection =
    Collection::new("allocations", "allocation").indirect(&["node_uuid", "state"]);

/// The key in `internal_info` of a port or port group that has its VIF.
const VIF: &str = "tenant_vif_port_id";

/// The records of a node as baton should have them.
pub(super) struct Plan {
    pub(super) node: Record,
    pub(super) parts: Vec<Record>,
    allocation: Option<Record>,
    pub(super) notes: Vec<String>,
}

impl Plan {
    /// Reads the records from baton, and returns the fields that differ.
    pub(super) async fn compare(&self, baton: &AdminClient) -> Result<Vec<String>, ClientError> {
        let mut differences = self.node.compare(baton).await?;
        for record in self.parts.iter().chain(&self.allocation) {
            differences.extend(record.compare(baton).await?);
        }
        Ok(differences)
    }

    /// Returns the request bodies that attach the VIFs.
    fn vifs(&self) -> impl Iterator<Item = Value> {
        self.parts.iter().filter_map(|part| {
            let vif = part.fields["internal_info"][VIF].as_str()?;
            let key = format!("{}_uuid", part.collection.path.trim_end_matches('s'));
            Some(json!({"id": vif, key: part.fields["uuid"]}))
        })
    }

    /// Adds a record that belongs to the node, without the values that baton cannot get.
    fn add(&mut self, mut part: Record) -> Result<(), ClientError> {
        let node = &self.node.fields;
        if let Some(Value::Object(info)) = part.fields.get_mut("internal_info") {
            // The other keys are notes of Ironic's conductor.
            info.retain(|key, _| key == VIF);
            let network = text(node, "network_interface");
            if !["flat", "neutron"].contains(&network) && info.remove(VIF).is_some() {
                let text = format!("loses its VIF, because the network interface is {network}");
                self.notes.push(part.about(&text));
            }
        }
        if part.collection.path == "volume/targets" {
            for path in remove_masked(&mut part.fields, "properties") {
                draft::check_masked_volume(node).map_err(ClientError::new)?;
                self.notes.push(part.about(&draft::masked_note(&path)));
            }
        }
        self.parts.push(part);
        Ok(())
    }
}

impl Move<'_> {
    /// Fails if baton has a node that Ironic manages.
    pub(super) async fn check_absent(&self, uuid: &str) -> Result<(), ClientError> {
        if self.baton.find("nodes", uuid).await?.is_some() {
            return Err(ClientError::new(
                "baton has it already, but Ironic manages it too; delete it on one side",
            ));
        }
        Ok(())
    }

    /// Converts Ironic's `node`, or returns the reason why it cannot be moved now.
    pub(super) async fn draft(&self, node: &Value) -> Result<Draft, ClientError> {
        self.draft_with(node, self.secrets.get(text(node, "uuid")))
            .await
    }

    async fn draft_with(
        &self,
        node: &Value,
        secrets: Option<&Value>,
    ) -> Result<Draft, ClientError> {
        let mut draft = Draft::of(node, secrets).map_err(ClientError::new)?;
        let driver = format!("/v1/drivers/{}", draft.driver());
        draft.compose(node, &self.baton.get(&driver).await?);
        Ok(draft)
    }

    /// Reads and converts the records of Ironic's `node`, or returns the reason why it cannot be
    /// moved now. `maintenance` is the reason of the maintenance that it should have in baton.
    pub(super) async fn plan(
        &self,
        node: &Value,
        maintenance: Option<&str>,
    ) -> Result<Plan, ClientError> {
        self.plan_of(self.draft(node).await?, node, maintenance)
            .await
    }

    /// Like [`Self::plan`], only for a comparison: placeholders stand for the masked passwords.
    pub(super) async fn plan_without_passwords(&self, node: &Value) -> Result<Plan, ClientError> {
        let mut info = node["driver_info"].as_object().cloned().unwrap_or_default();
        info.values_mut()
            .filter(|value| is_masked(value))
            .for_each(|value| *value = "unknown".into());
        self.plan_of(self.draft_with(node, Some(&info.into())).await?, node, None)
            .await
    }

    async fn plan_of(
        &self,
        draft: Draft,
        node: &Value,
        maintenance: Option<&str>,
    ) -> Result<Plan, ClientError> {
        let (uuid, mut fields) = (text(node, "uuid"), draft.node);
        fields["maintenance"] = maintenance.is_some().into();
        fields["maintenance_reason"] = maintenance.into();
        let mut plan = Plan {
            node: Record {
                collection: &NODES,
                fields,
            },
            parts: Vec::new(),
            allocation: None,
            notes: draft.notes,
        };
        for collection in &PARTS {
            let query = format!("node={uuid}&detail=true");
            for document in self.ironic.list_all(collection.path, &query).await? {
                plan.add(Record::of(collection, &document))?;
            }
        }
        if let Some(allocation) = node["allocation_uuid"].as_str() {
            let path = format!("/v1/allocations/{allocation}");
            let found = Record::of(&ALLOCATIONS, &self.ironic.get(&path).await?);
            plan.allocation = Some(self.fit_allocation(found, node, &mut plan.notes).await?);
        }
        Ok(plan)
    }

    /// Prepares an allocation for a backfill, which is refused unless baton has all candidate nodes
    /// and the node has all traits.
    async fn fit_allocation(
        &self,
        mut allocation: Record,
        node: &Value,
        notes: &mut Vec<String>,
    ) -> Result<Record, ClientError> {
        draft::check_allocation(node).map_err(ClientError::new)?;
        let mut candidates = Vec::new();
        for other in list(&allocation.fields["candidate_nodes"]) {
            let uuid = other.as_str().unwrap_or_default();
            if *other == node["uuid"] || self.baton.find("nodes", uuid).await?.is_some() {
                candidates.push(other.clone());
            }
        }
        let mut traits = list(&allocation.fields["traits"]).to_vec();
        traits.retain(|one| list(&node["traits"]).contains(one));
        for (key, kept, note) in [
            (
                "candidate_nodes",
                candidates,
                "loses the candidate nodes that are not in baton by then",
            ),
            (
                "traits",
                traits,
                "loses the traits that the node does not have any more",
            ),
        ] {
            if kept != list(&allocation.fields[key]) {
                allocation.fields[key] = kept.into();
                notes.push(allocation.about(note));
            }
        }
        Ok(allocation)
    }

    /// Predicts the result of a move, and changes nothing.
    pub(super) async fn preview(
        &self,
        node: &Value,
        maintenance: Option<&str>,
    ) -> Result<Outcome, ClientError> {
        self.check_absent(text(node, "uuid")).await?;
        let mut plan = self.plan(node, maintenance).await?;
        self.read_internal(node, &Value::Null, &mut plan.notes)
            .await?;
        let mut differences = plan.node.preview(&self.baton).await?;
        for part in &plan.parts {
            differences.extend(part.preview(&self.baton).await?);
        }
        if let Some(allocation) = &plan.allocation {
            allocation.check_unique(&self.baton).await?;
        }
        let has_vifs = plan.vifs().next().is_some();
        let (node, mut notes) = (&plan.node.fields, plan.notes);
        if has_vifs && node["network_interface"] == "neutron" && !self.provided.networks {
            return Err(ClientError::new(
                "its VIFs need [neutron], which is not configured",
            ));
        }
        let info = &node["driver_info"];
        if ["ipmi", "redfish"].contains(&text(node, "driver")) {
            let body = json!(LoginTestRequest {
                driver: text(node, "driver").into(),
                driver_info: info.as_object().cloned().unwrap_or_default()
            });
            match self
                .baton
                .ask_bmc(hyper::Method::POST, "/admin/v1/bmcs/try", body)
                .await
            {
                Ok(_) => {}
                // The move of a node in this state needs no login.
                Err(error) if node["provision_state"] == "enroll" => notes.push(error.to_string()),
                Err(error) => return Err(error),
            }
        }
        let files = draft::files_to_adopt(node, self.provided, self.serves_files);
        for (key, url) in files.map_err(ClientError::new)? {
            let fetched = fetch_with(&self.verify_ca, key, &url).await;
            fetched
                .map_err(|error| ClientError::new(format!("its adoption would fail: {error}")))?;
        }
        for key in ["deploy_kernel", "deploy_ramdisk"] {
            if let Some(url) = info[key].as_str() {
                notes.extend(fetch_with(&self.verify_ca, key, url).await.err());
            }
        }
        // `redfish_verify_ca` can be the path of a CA file. The BMC login above was tested from one
        // conductor only, so the other conductors could lack that file.
        if let Some(file) = info["redfish_verify_ca"].as_str()
            && file.starts_with('/')
        {
            notes.push(format!("{file} must be on each conductor"));
        }
        Ok(Outcome { notes, differences })
    }

    /// Completes the newly created node, reads its records back and compares them.
    pub(super) async fn copy(&self, plan: Plan) -> Result<Outcome, ClientError> {
        let node = &plan.node.fields;
        let (baton, uuid) = (&self.baton, text(node, "uuid"));
        let path = format!("/v1/nodes/{uuid}");
        if node["resource_class"].is_null() {
            // Removes the `default_resource_class` of new nodes.
            baton.set(uuid, &[("resource_class", &Value::Null)]).await?;
        }
        for part in &plan.parts {
            part.create(baton).await?;
        }
        for vif in plan.vifs() {
            baton.post(&format!("{path}/vifs"), vif).await?;
        }
        let traits = json!({"traits": list(&node["traits"])});
        baton.put(&format!("{path}/traits"), traits).await?;
        let raid = &node["target_raid_config"];
        if !is_empty(raid) {
            baton
                .put(&format!("{path}/states/raid"), raid.clone())
                .await?;
        }
        self.restore_state(node).await?;
        if let Some(allocation) = &plan.allocation {
            let mut backfill = Record::of(&ALLOCATIONS, &allocation.fields);
            backfill.fields["node"] = uuid.into();
            backfill.create(baton).await?;
        }
        baton.protect(node).await?;
        if let Some(reason) = node["maintenance_reason"].as_str() {
            baton.maintain(uuid, Some(reason)).await?;
        }
        let differences = plan.compare(baton).await?;
        let notes = plan.notes;
        Ok(Outcome { notes, differences })
    }

    /// Brings the new node to the provision state that it had in Ironic. The machine is only read,
    /// never changed.
    async fn restore_state(&self, node: &Value) -> Result<(), ClientError> {
        let (baton, uuid) = (&self.baton, text(node, "uuid"));
        let state = text(node, "provision_state");
        if state != "enroll" {
            baton.provision(uuid, "manage", "manageable").await?;
        }
        match state {
            "active" => baton.provision(uuid, "adopt", "active").await,
            "available" => {
                // Skip cleaning: Ironic already cleaned the machine when the node became available.
                let key = "automated_clean";
                baton.set(uuid, &[(key, &false.into())]).await?;
                baton.provision(uuid, "provide", "available").await?;
                baton.set(uuid, &[(key, &node[key])]).await
            }
            _ => Ok(()),
        }
    }
}
