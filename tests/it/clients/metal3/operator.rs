//! Sends the requests of Metal3's baremetal-operator for one host, in the operator's order. Source:
//! `pkg/provisioner/ironic` of that project, and recordings of its requests to Ironic 39.

use crate::support::{Dev, eventually, exchange, get, reaches};
use serde_json::{Value, json};

pub(super) struct Host<'a> {
    dev: &'a Dev,
    /// The name of the node and of its simulated machine.
    pub(super) name: String,
    /// The body of the request that creates the node.
    body: Value,
    pub(super) mac: String,
}

impl<'a> Host<'a> {
    /// Takes over a machine of `baton dev`, whose node is deleted. `fields` replace those that the
    /// operator sends for `redfish-virtualmedia://`.
    pub(super) fn new(dev: &'a Dev, node: &Value, fields: &Value) -> Self {
        let name = node["name"].as_str().unwrap().to_owned();
        let ports = get(dev.api(1), &format!("/v1/nodes/{name}/ports")).unwrap();
        let mac = ports["ports"][0]["address"].as_str().unwrap().to_owned();
        let driver = node["driver"].as_str().unwrap();
        let mut info = node["driver_info"].clone();
        info[format!("{driver}_password")] = "password".into();
        let mut body = json!({
            "name": name, "driver": driver, "driver_info": info, "disable_power_off": false,
            "boot_interface": "redfish-virtual-media", "inspect_interface": "agent",
            "properties": {"capabilities": "boot_mode:uefi", "cpu_arch": "x86_64"},
        });
        if driver == "redfish" {
            body["firmware_interface"] = "redfish".into();
            body["raid_interface"] = "redfish".into();
        } else {
            body["raid_interface"] = "no-raid".into();
        }
        for (key, value) in fields.as_object().unwrap() {
            body[key] = value.clone();
        }
        let host = Self {
            dev,
            name,
            body,
            mac,
        };
        host.send("DELETE", "", &Value::Null);
        host
    }

    #[track_caller]
    pub(super) fn send(&self, method: &str, path: &str, body: &Value) -> Value {
        let path = format!("/v1/nodes/{}{path}", self.name);
        let text = Some(body).filter(|body| !body.is_null());
        let text = text.map(Value::to_string).unwrap_or_default();
        let response = exchange(self.dev.api(1), method, &path, &text);
        response.unwrap_or_else(|| panic!("{method} {path} {text} was refused"))
    }

    pub(super) fn patch(&self, values: &Value) {
        let add = |(path, value)| json!({"op": "add", "path": format!("/{path}"), "value": value});
        let operations = values.as_object().unwrap().iter().map(add);
        self.send("PATCH", "", &operations.collect());
    }

    /// Sends a provision request, and returns the node when it is in `state`.
    #[track_caller]
    pub(super) fn go(&self, request: &Value, state: &str) -> Value {
        self.send("PUT", "/states/provision", request);
        reaches(self.dev, 1, &self.name, state)
    }

    pub(super) fn register(&self, cleans: bool) {
        let api = self.dev.api(1);
        let node = exchange(api, "POST", "/v1/nodes", &self.body.to_string()).unwrap();
        let port = json!({"address": self.mac, "node_uuid": node["uuid"], "pxe_enabled": true});
        exchange(api, "POST", "/v1/ports", &port.to_string()).unwrap();
        self.go(&json!({"target": "manage"}), "manageable");
        self.patch(&json!({ "automated_clean": cleans }));
    }

    /// Registers, inspects and cleans the host.
    pub(super) fn make_available(&self) {
        self.register(true);
        self.go(&json!({"target": "inspect"}), "manageable");
        self.send("GET", "/inventory", &Value::Null);
        self.go(&json!({"target": "provide"}), "available");
    }

    /// `values` describe the image, and `request` has the config drive and the deploy steps.
    #[track_caller]
    pub(super) fn provision(&self, values: &Value, mut request: Value, state: &str) -> Value {
        self.patch(&json!({
            "instance_uuid": self.send("GET", "", &Value::Null)["uuid"],
            "instance_info/capabilities": {},
            "instance_info/root_device": {"name": "s== /dev/sda"},
            "driver_info/force_persistent_boot_device": "Default",
        }));
        self.patch(values);
        let validation = self.send("GET", "/validate", &Value::Null);
        for interface in ["boot", "deploy"] {
            assert_eq!(validation[interface]["result"], true, "{validation}");
        }
        request["target"] = "active".into();
        self.go(&request, state)
    }

    pub(super) fn deprovision_and_delete(&self) {
        self.go(&json!({"target": "deleted"}), "available");
        if self.body["disable_power_off"] == false {
            self.send("PUT", "/states/power", &json!({"target": "power off"}));
            eventually("the machine to be off", || {
                let node = self.send("GET", "", &Value::Null);
                (node["power_state"] == "power off" && node["reservation"].is_null()).then_some(())
            });
        }
        self.send("DELETE", "", &Value::Null);
    }

    /// Deletes the node and leaves the machine alone, and then registers the host again.
    pub(super) fn detach_and_attach(&mut self, deploy_interface: &str) {
        self.send(
            "PUT",
            "/maintenance",
            &json!({"reason": "forcing deletion"}),
        );
        self.send("DELETE", "", &Value::Null);
        self.body["deploy_interface"] = deploy_interface.into();
        self.register(true);
    }

    /// Returns the values of `field` in the machine's events of this kind, oldest first.
    pub(super) fn events(&self, kind: &str, field: &str) -> Vec<String> {
        let machine = &self.dev.machine(&self.name)["machine"];
        let path = format!("/v1/machines/{machine}/activity");
        let activity = get(self.dev.control(), &path).unwrap();
        let entries = activity["entries"].as_array().unwrap().iter();
        let entries = entries.filter(|entry| entry["event"] == kind);
        entries
            .map(|entry| entry[field].as_str().unwrap().to_owned())
            .collect()
    }

    /// Waits until the machine or its BMC has fetched this kind of file from a conductor.
    pub(super) fn fetches(&self, item: &str) {
        eventually(&format!("a download of the {item}"), || {
            let node = get(self.dev.admin(1), &format!("/admin/v1/nodes/{}", self.name))?;
            let timeline = node["live"]["timeline"].to_string();
            timeline
                .contains(&format!("fetched the {item}: 100 %"))
                .then_some(())
        });
    }
}
