//! The rules of Ironic 39 (`ironic/common/policy.py`), in groups, and the attributes that rules can
//! check.
//!
//! Projects see and use the nodes that they own or lease, and their own allocations and runbooks.

/// The caller attributes that rules can check: those of a Keystone token
/// (`oslo_context/context.py`, `to_policy_values`), except for the additional service token, which
/// baton does not read.
pub(super) const CALLER_ATTRIBUTES: &[&str] = &[
    "role",
    "user_id",
    "user_domain_id",
    "domain_id",
    "project_id",
    "project_name",
    "project_domain_id",
    "system_scope",
    "system",
    "is_admin_project",
    "is_public_api",
];

/// The resource attributes that rules can check.
pub(super) const RESOURCE_ATTRIBUTES: &[&str] = &[
    "node.owner",
    "node.lessee",
    "allocation.owner",
    "runbook.owner",
    "runbook.public",
    SERVICE_PROJECT,
];

/// The attribute for `DEFAULT.rbac_service_project_name`. It is replaced when the rules are loaded.
pub(super) const SERVICE_PROJECT: &str = "config.service_project_name";

/// The rules that were split from a more general one (`deprecated_rule`): the general action, its
/// default before the split, and the finer actions. The names omit the prefix `baremetal:`.
pub(super) const SPLIT: &[(&str, &str, &[&str])] = &[
    (
        "node:get",
        "rule:is_admin or rule:is_observer",
        &[
            "node:get:filter_threshold",
            "node:get:last_error",
            "node:get:reservation",
            "node:get:driver_internal_info",
            "node:get:driver_info",
            "node:history:get",
            "node:inventory:get",
        ],
    ),
    (
        "node:update",
        "rule:is_admin",
        &[
            "node:update:driver_info",
            "node:update:properties",
            "node:update:chassis_uuid",
            "node:update:instance_uuid",
            "node:update:lessee",
            "node:update:owner",
            "node:update:driver_interfaces",
            "node:update:network_data",
            "node:update:conductor_group",
            "node:update:name",
            "node:update:retired",
        ],
    ),
    (
        "node:set_maintenance",
        "rule:is_admin",
        &["node:set_boot_device"],
    ),
    (
        "node:set_power_state",
        "rule:is_admin",
        &["node:set_boot_mode", "node:set_secure_boot"],
    ),
    (
        "portgroup:get",
        "rule:is_admin or rule:is_observer",
        &["portgroup:list", "portgroup:list_all"],
    ),
    (
        "volume:get",
        "rule:is_admin or rule:is_observer",
        &["volume:list", "volume:list_all"],
    ),
    (
        "volume:update",
        "rule:is_admin",
        &["volume:view_target_properties"],
    ),
];

/// The actions that Ironic allows only with a system-scoped token (`scope_types`).
pub(super) const SYSTEM_ONLY: &[&str] = &[
    "baremetal:chassis:create",
    "baremetal:chassis:delete",
    "baremetal:chassis:get",
    "baremetal:chassis:update",
    "baremetal:driver:get",
    "baremetal:driver:get_properties",
    "baremetal:driver:get_raid_logical_disk_properties",
    "baremetal:driver:vendor_passthru",
    "baremetal:events:post",
    "baremetal:node:update_owner_provisioned",
];

/// Prefix of the rules for single deploy, clean or service steps. By default there are no such
/// rules, so a caller who is allowed to run steps is allowed to run every step.
pub(super) const STEP_RULE_PREFIX: &str = "baremetal:step:execute:";

/// Rules of Ironic that baton does not evaluate, with the reason.
pub(super) const WITHOUT_EFFECT: &[(&str, &str)] = &[
    ("show_password", "baton never shows passwords"),
    ("show_instance_secrets", "baton never shows passwords"),
    (
        "baremetal:allocation:create_pre_rbac",
        "baton always uses the newer default rules of Ironic",
    ),
];

/// The rules in `SHARED` whose names begin with one of these exist only in baton.
pub(super) const OWN_PREFIXES: &[&str] = &["system_", "owner_", "lessee_"];

/// Rules that other rules refer to. Those at the start of the list have Ironic's names, because
/// policy files use these names.
pub(super) const SHARED: &[(&str, &str)] = &[
    ("admin_api", "role:admin or role:administrator"),
    (
        "is_member",
        "(project_domain_id:default or project_domain_id:None) and (project_name:demo or project_name:baremetal)",
    ),
    (
        "is_observer",
        "rule:is_member and (role:observer or role:baremetal_observer)",
    ),
    (
        "is_admin",
        "rule:admin_api or (rule:is_member and role:baremetal_admin)",
    ),
    ("is_node_owner", "project_id:%(node.owner)s"),
    ("is_node_lessee", "project_id:%(node.lessee)s"),
    ("is_allocation_owner", "project_id:%(allocation.owner)s"),
    ("public_api", "is_public_api:True"),
    ("show_password", "!"),
    ("show_instance_secrets", "!"),
    // Any domain administrator can create a project named `service`, so the domain is checked too.
    (
        "service_role",
        "role:service and project_name:%(config.service_project_name)s and project_domain_id:default",
    ),
    ("system_service", "role:service and system_scope:all"),
    ("system_admin", "role:admin and system_scope:all"),
    (
        "system_member",
        "role:member and system_scope:all or rule:service_role",
    ),
    // Callers who may use all nodes, but not administer the fleet.
    ("system_user", "rule:system_member or rule:system_service"),
    (
        "system_reader",
        "role:reader and system_scope:all or rule:system_service or rule:service_role",
    ),
    (
        "owner_manager",
        "project_id:%(node.owner)s and (role:admin or role:manager or role:service)",
    ),
    (
        "owner_member",
        "project_id:%(node.owner)s and (role:member or role:service)",
    ),
    (
        "owner_reader",
        "project_id:%(node.owner)s and (role:reader or role:service)",
    ),
    (
        "lessee_manager",
        "project_id:%(node.lessee)s and (role:admin or role:manager)",
    ),
    (
        "lessee_reader",
        "project_id:%(node.lessee)s and role:reader",
    ),
];

/// The default rules of the actions: each entry is a rule and the actions that it applies to. The
/// action names omit the prefix `baremetal:`.
pub(super) const ACTIONS: &[(&str, &[&str])] = &[
    // The deploy agents in the machines have no account.
    (
        "@",
        &[
            "node:ipa_heartbeat",
            "driver:ipa_lookup",
            "driver:ipa_continue_inspection",
        ],
    ),
    (
        "rule:is_member and role:baremetal_admin or is_admin_project:True and role:admin",
        &["allocation:create_pre_rbac"],
    ),
    ("rule:system_admin or rule:system_service", &["node:create"]),
    (
        "rule:system_admin",
        &[
            "node:delete",
            "node:disable_cleaning",
            "node:update:chassis_uuid",
            "node:update:shard",
            "node:update:disable_power_off",
            "node:vendor_passthru",
            "driver:vendor_passthru",
            "chassis:create",
            "chassis:delete",
            "deploy_template:create",
            "deploy_template:update",
            "deploy_template:delete",
            "inspection_rule:create",
            "inspection_rule:update",
            "inspection_rule:delete",
            "events:post",
            "node:update_owner_provisioned",
        ],
    ),
    (
        "rule:system_member",
        &[
            "node:update:owner",
            "node:update:conductor_group",
            "node:update:parent_node",
            "chassis:update",
            "runbook:update:owner",
            "runbook:update:public",
            "allocation:create_restricted",
        ],
    ),
    (
        "role:admin or role:service",
        &["node:create:self_owned_node"],
    ),
    (
        "project_id:%(node.owner)s and role:admin",
        &["node:delete:self_owned_node"],
    ),
    ("rule:system_member or role:member", &["allocation:create"]),
    (
        "rule:system_reader or project_id:%(allocation.owner)s and role:reader",
        &["allocation:get"],
    ),
    (
        "rule:system_member or project_id:%(allocation.owner)s and role:member",
        &["allocation:update", "allocation:delete"],
    ),
    (
        "rule:system_reader or role:service or True:%(runbook.public)s or project_id:%(runbook.owner)s and role:reader",
        &["runbook:get"],
    ),
    // Members are also allowed to use runbooks, as Ironic's manual says
    // (`doc/source/admin/runbooks.rst`), although Ironic's own rule omits members.
    (
        "rule:system_member or role:service or role:member and (True:%(runbook.public)s or project_id:%(runbook.owner)s)",
        &["runbook:use"],
    ),
    (
        "rule:system_member or role:manager or role:service",
        &["runbook:create"],
    ),
    (
        "rule:system_member or role:service or project_id:%(runbook.owner)s and role:manager",
        &["runbook:update", "runbook:delete"],
    ),
    (
        "rule:system_reader",
        &[
            "node:list_all",
            "node:get:filter_threshold",
            "port:list_all",
            "portgroup:list_all",
            "volume:list_all",
            "allocation:list_all",
            "runbook:list_all",
            "shards:get",
            "chassis:get",
            "driver:get",
            "driver:get_properties",
            "driver:get_raid_logical_disk_properties",
            "conductor:get",
            "deploy_template:get",
            "inspection_rule:list_all",
            "inspection_rule:get",
        ],
    ),
    (
        "rule:system_reader or role:admin",
        &["volume:view_target_properties"],
    ),
    // These actions can be allowed broadly, because a list contains only the items that the caller
    // is allowed to see.
    (
        "role:reader or role:service",
        &[
            "node:list",
            "port:list",
            "portgroup:list",
            "volume:list",
            "allocation:list",
            "runbook:list",
        ],
    ),
    (
        "rule:system_reader or rule:owner_reader or rule:lessee_reader",
        &[
            "node:get",
            "node:get_states",
            "node:get_indicator_state",
            "node:vif:list",
            "node:traits:list",
            "node:bios:get",
            "node:firmware:get",
            "node:vmedia:get",
            "port:get",
            "portgroup:get",
            "volume:get",
        ],
    ),
    (
        "rule:system_reader or rule:owner_reader",
        &[
            "node:get:last_error",
            "node:get:reservation",
            "node:get:driver_info",
            "node:get:driver_internal_info",
            "node:history:get",
            "node:inventory:get",
        ],
    ),
    (
        "rule:system_user or role:member and (rule:is_node_owner or rule:is_node_lessee)",
        &[
            "node:update",
            "node:update_extra",
            "node:set_power_state",
            "node:set_boot_mode",
            "node:set_secure_boot",
            "node:vmedia:attach",
            "node:vmedia:detach",
        ],
    ),
    (
        "rule:system_user or rule:owner_member or rule:lessee_manager",
        &[
            "node:update_instance_info",
            "node:validate",
            "node:set_maintenance",
            "node:clear_maintenance",
            "node:set_provision_state",
            "node:set_provision_state:clean_steps",
            "node:set_provision_state:service_steps",
            "node:vif:attach",
            "node:vif:detach",
            "volume:update",
        ],
    ),
    (
        "rule:system_user or rule:owner_member",
        &[
            "node:update:driver_info",
            "node:update:properties",
            "node:update:instance_uuid",
            "node:update:lessee",
            "node:update:network_data",
            "node:update:name",
            "node:update:retired",
            "node:set_raid_state",
            "node:get_console",
            "node:set_console_state",
            "node:set_indicator_state",
        ],
    ),
    (
        "rule:system_user or rule:owner_manager",
        &[
            "node:update:driver_interfaces",
            "node:get_boot_device",
            "node:set_boot_device",
            "node:inject_nmi",
            "node:traits:set",
            "node:traits:delete",
            "port:update",
            "portgroup:update",
        ],
    ),
    (
        "rule:system_admin or rule:system_service or rule:owner_manager",
        &[
            "port:create",
            "port:delete",
            "portgroup:create",
            "portgroup:delete",
        ],
    ),
    (
        "rule:system_user or rule:owner_manager or rule:lessee_manager",
        &["volume:create", "volume:delete"],
    ),
    // Ironic does not have these actions. They guard values that only operators should set, and are
    // checked only for callers who act for a project (`resource/authority.rs`).
    (
        "rule:system_user",
        &["reserved:switch", "reserved:conductor", "reserved:uuid"],
    ),
];
