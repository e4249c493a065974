"""What both are asked: each endpoint and method of `docs/reference/compatibility.md`, with good and wrong input."""

# Method, path, and perhaps a body. The method `settle` waits for a state, which it has instead of a body.
Question = tuple[str, str] | tuple[str, str, object]

NODE = "00000000-0000-4000-8000-000000000001"
OTHER = "00000000-0000-4000-8000-000000000002"
PORT = "00000000-0000-4000-8000-000000000003"
GROUP = "00000000-0000-4000-8000-000000000004"
CHASSIS = "00000000-0000-4000-8000-000000000005"
CONNECTOR = "00000000-0000-4000-8000-000000000006"
TARGET = "00000000-0000-4000-8000-000000000007"
ALLOCATION = "00000000-0000-4000-8000-000000000008"
TEMPLATE = "00000000-0000-4000-8000-000000000009"
RUNBOOK = "00000000-0000-4000-8000-00000000000a"
RULE = "00000000-0000-4000-8000-00000000000b"
INSTANCE = "00000000-0000-4000-8000-00000000000c"
NOBODY = "00000000-0000-4000-8000-00000000000d"
KNOWN = {NODE, OTHER, PORT, GROUP, CHASSIS, CONNECTOR, TARGET, ALLOCATION, TEMPLATE, RUNBOOK, RULE, INSTANCE, NOBODY}

STATES = "/v1/nodes/one/states/"
STEP = {"interface": "bios", "step": "factory_reset", "args": {}}
NODE_ONE = {
    "driver": "fake-hardware",
    "uuid": NODE,
    "name": "one",
    "chassis_uuid": CHASSIS,
    "driver_info": {"password": "secret", "a": 1},
    "properties": {"cpus": 4, "memory_mb": "1024"},
    "extra": {"rack": "r1"},
}
VOLUME = {"node_uuid": NODE, "volume_type": "iscsi", "boot_index": 0}
IQN = {"node_uuid": NODE, "type": "iqn", "connector_id": "iqn.2017-07.org:a"}
A_RULE = {
    "uuid": RULE,
    "description": "a rule",
    "conditions": [{"op": "eq", "args": [1, 1]}],
    "actions": [{"op": "set-attribute", "args": ["/extra/found", "yes"]}],
}


def state(target: str, rests: str | None = None, **arguments: object) -> list[Question]:
    """A provision state is asked for, and reached if `rests` says so."""
    asked = ("PUT", STATES + "provision", {"target": target, **arguments})
    return [asked, ("settle", "/v1/nodes/one", rests)] if rests else [asked]


def patch(path: str, *changes: tuple[object, ...]) -> Question:
    # To remove something needs no value.
    return ("PATCH", path, [dict(zip(("op", "path", "value"), change, strict=False)) for change in changes])


def reads(*paths: str) -> list[Question]:
    return [("GET", path) for path in paths]


NOTHING: list[Question] = [
    *reads("/", "/v1", "/v1/", "/colour", "/v1/colour"),
    *reads("/v1/nodes", "/v1/nodes/detail", "/v1/nodes?limit=0", "/v1/nodes?limit=-1", "/v1/nodes?limit=x"),
    *reads("/v1/nodes?sort_key=colour", "/v1/nodes?sort_dir=colour", "/v1/nodes?provision_state=colour"),
    *reads("/v1/nodes?marker=" + NOBODY, "/v1/nodes?colour=red", "/v1/nodes?fields=colour", "/v1/nodes/nobody"),
    *reads("/v1/nodes/" + NOBODY, "/v1/nodes/validate", "/v1/nodes/validate?node=nobody"),
    *reads("/v1/ports", "/v1/portgroups", "/v1/chassis", "/v1/volume", "/v1/volume/connectors", "/v1/volume/targets"),
    *reads("/v1/allocations", "/v1/deploy_templates", "/v1/runbooks", "/v1/inspection_rules", "/v1/shards"),
    *reads("/v1/ports/" + NOBODY, "/v1/portgroups/" + NOBODY, "/v1/chassis/" + NOBODY),
    *reads("/v1/volume/connectors/" + NOBODY, "/v1/volume/targets/" + NOBODY),
    *reads("/v1/allocations/" + NOBODY, "/v1/deploy_templates/" + NOBODY),
    *reads("/v1/runbooks/" + NOBODY, "/v1/inspection_rules/" + NOBODY),
    *reads("/v1/drivers", "/v1/drivers?detail=true", "/v1/drivers/fake-hardware", "/v1/drivers/colour"),
    *reads("/v1/drivers/fake-hardware/properties", "/v1/drivers/colour/properties"),
    *reads("/v1/drivers/fake-hardware/raid/logical_disk_properties"),
    *reads("/v1/drivers/fake-hardware/vendor_passthru/methods", "/v1/drivers/fake-hardware/vendor_passthru"),
    *(
        (method, f"/v1/drivers/fake-hardware/vendor_passthru{named}colour", {} if method[0] == "P" else None)
        for method in ("GET", "POST", "PUT", "PATCH", "DELETE")
        for named in ("/", "?method=")
    ),
    *reads("/v1/conductors", "/v1/conductors/colour"),
    *reads("/v1/lookup", "/v1/lookup?addresses=52:54:00:00:00:99", "/v1/lookup?node_uuid=" + NOBODY),
    ("POST", "/v1/heartbeat/" + NOBODY, {"callback_url": "http://a", "agent_version": "1"}),
    ("PATCH", "/v1/nodes", []),
    ("DELETE", "/v1/nodes"),
    ("PUT", "/v1/nodes", {}),
    ("DELETE", "/v1"),
    ("POST", "/v1/events", {"events": []}),
    ("POST", "/v1/events", {"events": [{"event": "colour"}]}),
]

CREATION: list[Question] = [
    ("POST", "/v1/chassis", {"uuid": CHASSIS, "description": "rack", "extra": {"a": 1}}),
    ("POST", "/v1/chassis", {"uuid": CHASSIS}),
    ("POST", "/v1/chassis", {"colour": 1}),
    ("POST", "/v1/nodes", {}),
    ("POST", "/v1/nodes", {"driver": "colour"}),
    ("POST", "/v1/nodes", {"driver": "fake-hardware", "colour": "red"}),
    ("POST", "/v1/nodes", {"driver": "fake-hardware", "name": "a b"}),
    ("POST", "/v1/nodes", {"driver": "fake-hardware", "extra": 7}),
    ("POST", "/v1/nodes", {"driver": "fake-hardware", "uuid": "colour"}),
    ("POST", "/v1/nodes", {"driver": "fake-hardware", "resource_class": 7}),
    ("POST", "/v1/nodes", {"driver": "fake-hardware", "power_interface": "colour"}),
    ("POST", "/v1/nodes", {"driver": "fake-hardware", "provision_state": "active"}),
    ("POST", "/v1/nodes", {"driver": "fake-hardware", "chassis_uuid": NOBODY}),
    ("POST", "/v1/nodes", NODE_ONE),
    ("POST", "/v1/nodes", {"driver": "fake-hardware", "uuid": NODE}),
    ("POST", "/v1/nodes", {"driver": "fake-hardware", "name": "one"}),
    ("POST", "/v1/nodes", {"driver": "fake-hardware", "uuid": OTHER, "resource_class": "x"}),
    patch("/v1/nodes/one", ("add", "/resource_class", "x")),
    ("POST", "/v1/portgroups", {"uuid": GROUP, "node_uuid": NODE, "name": "bond", "address": "52:54:00:00:00:02"}),
    ("POST", "/v1/portgroups", {"node_uuid": NODE, "name": "bond"}),
    ("POST", "/v1/portgroups", {"node_uuid": NODE, "mode": 7}),
    ("POST", "/v1/portgroups", {"node_uuid": NODE, "name": "a b"}),
    ("POST", "/v1/allocations", {"resource_class": "x", "name": "a b"}),
    ("POST", "/v1/allocations", {"resource_class": "x", "traits": ["colour"]}),
    ("POST", "/v1/allocations", {"resource_class": "x", "candidate_nodes": ["a b"]}),
    ("POST", "/v1/nodes", {"driver": "fake-hardware", "conductor_group": "a b"}),
    ("POST", "/v1/ports", {"uuid": PORT, "node_uuid": NODE, "address": "52:54:00:00:00:01", "extra": {"a": 1}}),
    ("POST", "/v1/ports", {"node_uuid": NODE, "address": "52:54:00:00:00:01"}),
    ("POST", "/v1/ports", {"node_uuid": NODE, "address": "zz"}),
    ("POST", "/v1/ports", {"node_uuid": NOBODY, "address": "52:54:00:00:00:03"}),
    ("POST", "/v1/ports", {"address": "52:54:00:00:00:03"}),
    ("POST", "/v1/ports", {"node_uuid": NODE, "address": "52:54:00:00:00:03", "local_link_connection": {"a": 1}}),
    ("POST", "/v1/volume/connectors", {"uuid": CONNECTOR, **IQN}),
    ("POST", "/v1/volume/connectors", {"node_uuid": NODE, "type": "colour", "connector_id": "a"}),
    ("POST", "/v1/volume/connectors", IQN),
    ("POST", "/v1/volume/targets", {"uuid": TARGET, **VOLUME, "volume_id": "v"}),
    ("POST", "/v1/volume/targets", {**VOLUME, "volume_id": "w"}),
    ("POST", "/v1/volume/targets", {"node_uuid": NODE, "volume_type": "iscsi"}),
    ("POST", "/v1/deploy_templates", {"uuid": TEMPLATE, "name": "CUSTOM_T", "steps": [{**STEP, "priority": 1}]}),
    ("POST", "/v1/deploy_templates", {"name": "CUSTOM_T", "steps": [{**STEP, "priority": 1}]}),
    ("POST", "/v1/deploy_templates", {"name": "colour", "steps": [{**STEP, "priority": 1}]}),
    ("POST", "/v1/deploy_templates", {"name": "CUSTOM_U", "steps": []}),
    ("POST", "/v1/deploy_templates", {"name": "CUSTOM_U", "steps": [{**STEP, "priority": -1}]}),
    ("POST", "/v1/runbooks", {"uuid": RUNBOOK, "name": "CUSTOM_R", "steps": [{**STEP, "order": 1}]}),
    ("POST", "/v1/runbooks", {"name": "CUSTOM_S", "steps": [STEP]}),
    ("POST", "/v1/runbooks", {"name": "a b", "steps": [{**STEP, "order": 1}]}),
    ("POST", "/v1/runbooks", {"name": "CUSTOM_S", "steps": [{**STEP, "order": "colour"}]}),
    ("POST", "/v1/deploy_templates", {"name": "CUSTOM_U", "steps": [{**STEP, "priority": "colour"}]}),
    ("POST", "/v1/inspection_rules", A_RULE),
    ("POST", "/v1/inspection_rules", {"actions": []}),
    ("POST", "/v1/inspection_rules", {"actions": [{"op": "colour", "args": []}]}),
    ("POST", "/v1/inspection_rules", {"priority": 10000, "actions": [{"op": "fail", "args": ["x"]}]}),
]

READS: list[Question] = [
    *reads("/v1/nodes", "/v1/nodes/detail", "/v1/nodes/one", "/v1/nodes/" + NODE, "/v1/nodes?fields=uuid,name"),
    *reads("/v1/nodes?limit=1", "/v1/nodes?detail=true", "/v1/nodes?sort_key=name&sort_dir=desc"),
    *reads("/v1/nodes?resource_class=x", "/v1/nodes?owner=somebody", "/v1/nodes?driver=fake-hardware"),
    *reads("/v1/nodes?maintenance=true", "/v1/nodes?associated=true", "/v1/nodes?provision_state=enroll"),
    *reads("/v1/nodes?chassis_uuid=" + CHASSIS, "/v1/nodes?instance_uuid=" + INSTANCE, "/v1/nodes?marker=" + NODE),
    *reads("/v1/nodes?description_contains=x", "/v1/nodes?fault=colour", "/v1/nodes?conductor_group="),
    *reads("/v1/nodes?parent_node=" + NODE),
    *reads("/v1/nodes/one?fields=uuid,extra", "/v1/nodes/one?fields=colour", "/v1/nodes/one/states"),
    *reads("/v1/nodes/one/validate", "/v1/nodes/validate?node=one", "/v1/nodes/one/traits", "/v1/nodes/one/vifs"),
    *reads("/v1/nodes/one/bios", "/v1/nodes/one/bios/colour", "/v1/nodes/one/firmware", "/v1/nodes/one/children"),
    *reads("/v1/nodes/one/vmedia", "/v1/nodes/one/volume", "/v1/nodes/one/allocation", "/v1/nodes/one/inventory"),
    *reads("/v1/nodes/one/history/" + NOBODY),
    *reads("/v1/nodes/one/management/boot_device", "/v1/nodes/one/management/boot_device/supported"),
    *reads("/v1/nodes/one/management/indicators", "/v1/nodes/one/states/console", "/v1/nodes/one/colour"),
    *reads("/v1/nodes/one/vendor_passthru/methods", "/v1/nodes/one/vendor_passthru"),
    *reads("/v1/nodes/one/vendor_passthru?method=colour"),
    *reads("/v1/ports", "/v1/ports/detail", "/v1/ports/" + PORT, "/v1/ports?address=52:54:00:00:00:01"),
    *reads("/v1/ports?address=zz", "/v1/ports?node=one", "/v1/ports?node_uuid=" + NODE, "/v1/ports?fields=uuid"),
    *reads("/v1/ports?portgroup=bond", "/v1/nodes/one/ports", f"/v1/nodes/{NODE}/ports"),
    *reads(f"/v1/nodes/{NODE}/ports/detail"),
    *reads("/v1/portgroups", "/v1/portgroups/detail", "/v1/portgroups/bond", "/v1/portgroups/bond/ports"),
    *reads("/v1/portgroups/bond/ports/detail", "/v1/nodes/one/portgroups", "/v1/nodes/one/portgroups/detail"),
    *reads("/v1/chassis", "/v1/chassis/detail", "/v1/chassis/" + CHASSIS, f"/v1/chassis/{CHASSIS}/nodes"),
    *reads(f"/v1/chassis/{CHASSIS}/nodes/detail"),
    *reads("/v1/volume", "/v1/volume/connectors", "/v1/volume/connectors?detail=true"),
    *reads("/v1/volume/connectors/" + CONNECTOR, "/v1/nodes/one/volume/connectors", "/v1/volume/targets"),
    *reads("/v1/volume/targets?detail=true", "/v1/volume/targets/" + TARGET, "/v1/nodes/one/volume/targets"),
    *reads("/v1/deploy_templates", "/v1/deploy_templates?detail=true", "/v1/deploy_templates/CUSTOM_T"),
    *reads("/v1/runbooks", "/v1/runbooks?detail=true", "/v1/runbooks/CUSTOM_R", "/v1/runbooks/CUSTOM_R/traits"),
    *reads("/v1/inspection_rules", "/v1/inspection_rules?detail=true", "/v1/inspection_rules/" + RULE, "/v1/shards"),
]

EDITS: list[Question] = [
    ("PUT", "/v1/nodes/one/traits/CUSTOM_A"),
    ("PUT", "/v1/nodes/one/traits/colour"),
    ("PUT", "/v1/nodes/one/traits", {"traits": ["CUSTOM_B", "CUSTOM_A"]}),
    ("PUT", "/v1/nodes/one/traits", {"traits": "x"}),
    ("DELETE", "/v1/nodes/one/traits/CUSTOM_B"),
    ("DELETE", "/v1/nodes/one/traits/CUSTOM_B"),
    *reads("/v1/nodes/one/traits"),
    ("DELETE", "/v1/nodes/one/traits"),
    ("PUT", "/v1/nodes/one/traits", {"traits": ["colour"]}),
    ("PUT", "/v1/runbooks/CUSTOM_R/traits", {"traits": ["CUSTOM_A", "CUSTOM_B"]}),
    ("PUT", "/v1/runbooks/CUSTOM_R/traits", {"traits": ["colour"]}),
    ("PUT", "/v1/runbooks/CUSTOM_R/traits/colour"),
    ("DELETE", "/v1/runbooks/CUSTOM_R/traits/CUSTOM_B"),
    ("DELETE", "/v1/runbooks/CUSTOM_R/traits/CUSTOM_B"),
    ("DELETE", "/v1/runbooks/nobody/traits/CUSTOM_B"),
    *reads("/v1/runbooks/CUSTOM_R/traits"),
    patch("/v1/runbooks/CUSTOM_R", ("replace", "/name", "a b")),
    patch("/v1/deploy_templates/CUSTOM_T", ("replace", "/name", "colour")),
    patch("/v1/nodes/one", ("add", "extra", {})),
    patch("/v1/nodes/one", ("add", "/", {})),
    patch("/v1/chassis/" + CHASSIS, ("add", "extra", {})),
    ("PATCH", "/v1/nodes/one", []),
    ("PATCH", "/v1/nodes/one", {}),
    patch("/v1/nodes/one", ("add", "/extra/a", {"b": 1}), ("replace", "/extra/a/b", 2)),
    patch("/v1/nodes/one", ("remove", "/extra/zz")),
    patch("/v1/nodes/one", ("replace", "/colour", 1)),
    patch("/v1/nodes/one", ("colour", "/extra", 1)),
    patch("/v1/nodes/one", ("replace", "/driver", "colour")),
    patch("/v1/nodes/one", ("remove", "/driver")),
    patch("/v1/nodes/one", ("replace", "/uuid", OTHER)),
    patch("/v1/nodes/one", ("replace", "/provision_state", "active")),
    patch("/v1/nodes/one", ("replace", "/name", "a b")),
    patch("/v1/nodes/one", ("replace", "/name", "two")),
    patch("/v1/nodes/two", ("replace", "/name", "one")),
    patch("/v1/nodes/one", ("add", "/power_interface", "colour")),
    patch("/v1/nodes/one", ("add", "/instance_uuid", "colour")),
    patch("/v1/nodes/one", ("add", "/description", "x" * 5000)),
    patch("/v1/nodes/one", ("add", "/protected", True)),
    patch("/v1/nodes/one", ("add", "/driver_info/password", "other")),
    patch("/v1/nodes/one", ("add", "/parent_node", NOBODY)),
    patch("/v1/nodes/" + NOBODY, ("add", "/extra/a", 1)),
    patch("/v1/ports/" + PORT, ("add", "/extra/b", 1)),
    patch("/v1/ports/" + PORT, ("remove", "/address")),
    patch("/v1/ports/" + PORT, ("replace", "/portgroup_uuid", NOBODY)),
    patch("/v1/portgroups/bond", ("replace", "/extra", {"c": 1})),
    patch("/v1/portgroups/bond", ("replace", "/name", "a b")),
    patch("/v1/chassis/" + CHASSIS, ("replace", "/description", "other")),
    patch("/v1/chassis/" + CHASSIS, ("replace", "/colour", "other")),
    patch("/v1/volume/connectors/" + CONNECTOR, ("replace", "/connector_id", "iqn.2017-07.org:b")),
    patch("/v1/volume/targets/" + TARGET, ("replace", "/volume_id", "w")),
    patch("/v1/deploy_templates/CUSTOM_T", ("replace", "/name", "CUSTOM_V")),
    patch("/v1/deploy_templates/CUSTOM_V", ("replace", "/steps", [])),
    patch("/v1/runbooks/CUSTOM_R", ("replace", "/disable_ramdisk", True)),
    patch("/v1/inspection_rules/" + RULE, ("replace", "/description", "other")),
    ("PUT", "/v1/nodes/one/maintenance", {"reason": "a reason"}),
    *reads("/v1/nodes/one", "/v1/nodes?maintenance=true"),
    ("DELETE", "/v1/nodes/one/maintenance"),
    ("POST", "/v1/nodes/one/vifs", {"id": "vif"}),
    ("POST", "/v1/nodes/one/vifs", {}),
    ("DELETE", "/v1/nodes/one/vifs/vif"),
    ("POST", "/v1/nodes/one/vmedia", {"device_type": "colour", "image_url": "http://a"}),
    ("DELETE", "/v1/nodes/one/vmedia"),
]

WORK: list[Question] = [
    *state("active"),
    *state("colour"),
    ("PUT", STATES + "provision", {}),
    ("PUT", STATES + "power", {"target": "colour"}),
    ("PUT", STATES + "power", {"target": "power on", "timeout": 0}),
    *state("manage", "manageable"),
    ("PUT", STATES + "power", {"target": "power on"}),
    ("settle", "/v1/nodes/one", "manageable"),
    ("PUT", STATES + "power", {"target": "rebooting"}),
    ("settle", "/v1/nodes/one", "manageable"),
    ("PUT", STATES + "power", {"target": "soft power off"}),
    ("settle", "/v1/nodes/one", "manageable"),
    ("PUT", "/v1/nodes/one/management/boot_device", {"boot_device": "pxe", "persistent": True}),
    ("PUT", "/v1/nodes/one/management/boot_device", {"boot_device": "colour"}),
    ("PUT", "/v1/nodes/one/management/boot_device", {}),
    *reads("/v1/nodes/one/management/boot_device"),
    ("PUT", "/v1/nodes/one/management/inject_nmi", {}),
    ("PUT", STATES + "boot_mode", {"target": "colour"}),
    ("PUT", STATES + "console", {"enabled": True}),
    ("settle", "/v1/nodes/one", "manageable"),
    *reads(STATES + "console"),
    ("PUT", STATES + "raid", {"logical_disks": [{"size_gb": 100, "raid_level": "1"}]}),
    ("PUT", STATES + "raid", {"logical_disks": [{"raid_level": "1"}]}),
    *state("clean"),
    *state("clean", clean_steps=[]),
    *state("clean", clean_steps=[{"interface": "colour", "step": "x"}]),
    *state("clean", clean_steps=[{"interface": "bios", "step": "factory_reset", "priority": 1}]),
    *state("clean", "manageable", clean_steps=[{"interface": "bios", "step": "factory_reset"}]),
    *state("inspect", "manageable"),
    *reads("/v1/nodes/one", "/v1/nodes/one/inventory"),
    *state("provide", "available"),
    *reads("/v1/nodes/one/states", "/v1/nodes/one/validate"),
    ("POST", "/v1/allocations", {"name": "al"}),
    ("POST", "/v1/allocations", {"uuid": ALLOCATION, "resource_class": "x", "name": "al"}),
    ("POST", "/v1/allocations", {"resource_class": "x", "name": "al"}),
    ("settle", "/v1/allocations/al", "active"),
    *reads("/v1/allocations", "/v1/allocations/al", "/v1/nodes/one/allocation", "/v1/nodes/one"),
    patch("/v1/allocations/al", ("replace", "/extra", {"a": 1})),
    patch("/v1/allocations/al", ("replace", "/name", "a b")),
    patch("/v1/allocations/al", ("replace", "/resource_class", "y")),
    ("DELETE", "/v1/allocations/al"),
    ("DELETE", "/v1/allocations/al"),
    ("PUT", "/v1/nodes/one/maintenance", {"reason": "x"}),
    *state("active"),
    ("DELETE", "/v1/nodes/one/maintenance"),
    patch("/v1/nodes/one", ("add", "/instance_uuid", INSTANCE)),
    *reads("/v1/nodes?instance_uuid=" + INSTANCE, "/v1/nodes?associated=true"),
    *state("active", "active", configdrive="aGVsbG8="),
    *reads("/v1/nodes/one", "/v1/nodes/one/states"),
    ("DELETE", "/v1/nodes/one"),
    ("DELETE", "/v1/ports/" + PORT),
    *state("rescue"),
    *state("rescue", "rescue", rescue_password="x"),
    *state("unrescue", "active"),
    *state("service", "active", service_steps=[{"interface": "bios", "step": "factory_reset"}]),
    *state("unhold"),
    *state("abort"),
    *state("deleted", "available"),
    *reads("/v1/nodes/one", "/v1/nodes/one/states"),
]

DELETION: list[Question] = [
    ("DELETE", "/v1/chassis/" + CHASSIS),
    ("DELETE", "/v1/volume/connectors/" + CONNECTOR),
    ("DELETE", "/v1/volume/targets/" + TARGET),
    ("DELETE", "/v1/portgroups/bond"),
    ("DELETE", "/v1/ports/" + PORT),
    ("DELETE", "/v1/ports/" + PORT),
    ("DELETE", "/v1/deploy_templates/CUSTOM_V"),
    ("DELETE", "/v1/runbooks/CUSTOM_R"),
    ("DELETE", "/v1/inspection_rules/" + RULE),
    ("DELETE", "/v1/inspection_rules"),
    ("DELETE", "/v1/nodes/one"),
    ("DELETE", "/v1/nodes/one"),
    ("DELETE", "/v1/nodes/" + OTHER),
]

QUESTIONS = NOTHING + CREATION + READS + EDITS + READS + WORK + DELETION

OWN, COMMON = "X-OpenStack-Ironic-API-Version", "OpenStack-API-Version"
VERSION_HEADERS: list[dict[str, str]] = [
    {},
    *({OWN: value} for value in ("", " ", "1.50", "1.5, 1.50", "1.50,", "1", "colour", "2.1")),
    *({COMMON: value} for value in ("", "baremetal", "baremetal 1.50", "baremetal 1.50 1.51", "compute 2.1")),
    {COMMON: "baremetal", OWN: "1.50"},
    {COMMON: "baremetal 1.50", OWN: ""},
    {COMMON: "baremetal 1.50, baremetal"},
]
