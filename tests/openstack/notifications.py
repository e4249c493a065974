"""What a listener hears of baton. Arguments: `events`, `sensors` or `outages`, the program, an empty directory."""

import os
import pathlib
import signal
import subprocess
import sys
import urllib.error
from typing import Any

from ironic.drivers.modules import ipmitool
from messaging import PATIENCE, SECRET, Conductor, Listener, eventually, send
from services import Stack, free_port

TOPIC = "ironic_versioned_notifications"
PATCH = [{"op": "add", "path": "/extra/rack", "value": 7}]


def events(stack: Stack, binary: str) -> None:
    """Three conductors. Whatever is sent twice fails the next expectation."""
    url = f"rabbit://127.0.0.1:{stack.ports['rabbitmq']}//"
    peers = [free_port() for _ in range(3)]
    cluster = one, two, three = [Conductor(stack, binary, number, peers) for number in (1, 2, 3)]
    for conductor in cluster:
        conductor.start(DEFAULT={"transport_url": url, "versioned_notifications_topics": [TOPIC, "second"]})
    stack.start_queue()
    # The conductors do not have this option, and use what exists.
    listener = Listener(url, TOPIC, amqp_durable_queues=True)
    eventually("the cluster", lambda: all(conductor.serves() for conductor in cluster))

    secrets = {
        "driver_info": {"ipmi_password": SECRET, "snmp_priv_key": SECRET},
        "instance_info": {"configdrive": SECRET, "image_source": f"http://me:{SECRET}@127.0.0.1/a?sig={SECRET}"},
        "extra": {"token": SECRET},
    }
    node = one.ask("POST", "nodes", {"name": "n", "driver": "fake-hardware", **secrets})["uuid"]
    shown = {"configdrive": "******", "image_source": "http://******@127.0.0.1/a?******"}
    listener.expect_whole("node.create", uuid=node, name="n", instance_info=shown)
    status = 201
    try:
        one.ask("POST", "nodes", {"name": "n", "driver": "fake-hardware"})
    except urllib.error.HTTPError as refused:
        status = refused.code
    assert status == 409
    switch(one, listener, "power off", "power off")
    records(two, listener, node)
    work(three, listener)
    power_sync(stack, two, listener)

    # It applies its log again.
    stack.running[one.name].kill()
    one.stop()
    one.start()
    eventually("the restart", one.serves)
    one.ask("PUT", "nodes/n/maintenance", {"reason": "fan"})
    listener.expect_whole("node.maintenance_set", maintenance=True, maintenance_reason="fan")
    one.ask("DELETE", "nodes/n")
    listener.expect_whole("node.delete", uuid=node)
    eventually("the confirms", lambda: one.metric("sent_total") == 8)
    assert [conductor.metric("dropped_total") for conductor in cluster] == [0, 0, 0]


def records(api: Conductor, listener: Listener, node: str) -> None:
    setting = {"settings": [{"name": "AdminPassword", "value": SECRET}]}
    step = {"interface": "bios", "step": "apply_configuration", "args": setting}
    volume = {"volume_type": "iscsi", "volume_id": "v", "boot_index": 0, "properties": {"keyring": SECRET}}
    for word, path, body in [
        ("chassis", "chassis", {"description": "blades"}),
        ("port", "ports", {"node_uuid": node, "address": "52:54:00:00:00:01"}),
        ("portgroup", "portgroups", {"node_uuid": node}),
        ("volumeconnector", "volume/connectors", {"node_uuid": node, "type": "iqn", "connector_id": "iqn.1"}),
        ("volumetarget", "volume/targets", {"node_uuid": node, **volume}),
        ("allocation", "allocations", {"resource_class": "gold"}),
        ("deploytemplate", "deploy_templates", {"name": "CUSTOM_A", "steps": [{**step, "priority": 1}]}),
        ("runbook", "runbooks", {"name": "CUSTOM_A", "steps": [{**step, "order": 1}]}),
    ]:
        uuid = api.ask("POST", path, body)["uuid"]
        listener.expect_whole(f"{word}.create", uuid=uuid, extra={})
        api.ask("PATCH", f"{path}/{uuid}", PATCH)
        listener.expect_whole(f"{word}.update", uuid=uuid, extra={"rack": 7})
        api.ask("DELETE", f"{path}/{uuid}")
        listener.expect_whole(f"{word}.delete", uuid=uuid)


def switch(api: Conductor, listener: Listener, target: str, state: str) -> None:
    api.ask("PUT", "nodes/n/states/power", {"target": target})
    listener.expect("node.power_set.start", to_power=target)
    listener.expect("node.power_set.end", to_power=target, power_state=state, target_power_state=None)


def move(api: Conductor, listener: Listener, name: str, target: str, *states: str) -> None:
    api.ask("PUT", f"nodes/{name}/states/provision", {"target": target})
    listener.expect(
        "node.provision_set.start",
        previous_provision_state=states[0],
        provision_state=states[1],
        target_provision_state=states[2],
    )
    listener.expect(
        "node.provision_set.end", event="done", previous_target_provision_state=states[2], provision_state=states[2]
    )


def work(api: Conductor, listener: Listener) -> None:
    switch(api, listener, "rebooting", "power on")
    move(api, listener, "n", "manage", "enroll", "verifying", "manageable")
    move(api, listener, "n", "provide", "manageable", "cleaning", "available")
    move(api, listener, "n", "active", "available", "deploying", "active")
    api.ask("PATCH", "nodes/n", [{"op": "add", "path": "/driver_info/fake_failures", "value": "power"}])
    listener.expect_whole("node.update", name="n")
    api.ask("PUT", "nodes/n/states/power", {"target": "power off"})
    listener.expect("node.power_set.start", to_power="power off")
    listener.expect("node.power_set.error", to_power="power off", power_state="power on")


def power_sync(stack: Stack, api: Conductor, listener: Listener) -> None:
    bmc, control = free_port(), free_port()
    options = ["--ipmi=0", "--redfish=1", "--no-tls", "--address=127.0.0.1", "--power=on"]
    stack.start(
        "bmc", api.binary, "bmc-sim", *options, f"--redfish-port={bmc}", f"--control-port={control}", port=control
    )
    login = {"redfish_address": f"http://127.0.0.1:{bmc}", "redfish_username": "admin", "redfish_password": "password"}
    api.ask("POST", "nodes", {"name": "real", "driver": "redfish", "driver_info": login})
    listener.expect_whole("node.create", name="real")
    move(api, listener, "real", "manage", "enroll", "verifying", "manageable")
    send(control, "PUT", "/v1/machines/0/power", {"state": "off"})
    listener.expect("node.power_state_corrected.success", from_power="power on", power_state="power off")


def sensors(stack: Stack, binary: str) -> None:
    """Readings have Ironic's form, and other notifications pass while RabbitMQ refuses them."""
    url = f"rabbit://127.0.0.1:{stack.ports['rabbitmq']}//"
    ipmi, redfish, control = free_port(), free_port(), free_port()
    options = ["--ipmi=1", "--redfish=1", "--no-tls", "--address=127.0.0.1", "--power=off", f"--ipmi-port={ipmi}"]
    stack.start("bmc", binary, "bmc-sim", *options, f"--redfish-port={redfish}", f"--control-port={control}")
    stack.start_queue()
    listener = Listener(url, "notifications", amqp_durable_queues=True)
    api = Conductor(stack, binary, 1, [free_port()])
    del api.options["DEFAULT"]["notification_level"]
    api.start(
        DEFAULT={"transport_url": url, "enabled_hardware_types": ["ipmi", "redfish", "fake-hardware"]},
        sensor_data={"send_sensor_data": True, "interval": 1, "enable_for_undeployed_nodes": True},
    )
    eventually("the conductor", api.serves)
    places: dict[str, dict[str, object]] = {
        "ipmi": {"ipmi_address": "127.0.0.1", "ipmi_port": ipmi},
        "redfish": {"redfish_address": f"http://127.0.0.1:{redfish}"},
    }
    for driver, place in places.items():
        info = {**place, f"{driver}_username": "admin", f"{driver}_password": "password"}
        api.ask("POST", "nodes", {"name": driver, "driver": driver, "driver_info": info})
        api.ask("PUT", f"nodes/{driver}/states/provision", {"target": "manage"})
    heard: dict[str, Any] = {}

    def has_both() -> bool:
        _, event, message, _ = listener.heard["info"].get(timeout=PATIENCE)
        driver = message["node_name"]
        assert (event, message["event_type"]) == (f"hardware.{driver}.metrics", f"{event}.update"), message
        assert message["node_uuid"] == api.ask("GET", f"nodes/{driver}")["uuid"]
        heard[driver] = message["payload"]
        return len(heard) == len(places)

    eventually("the readings", has_both)
    command = f"ipmitool -I lanplus -C 3 -H 127.0.0.1 -p {ipmi} -U admin -P password sdr -v"
    ironic = ipmitool._parse_ipmi_sensors_data(None, subprocess.check_output(command.split(), text=True))
    for group in ("Temperature", "Fan", "Other"):
        wanted = {key: {f: one[f] for f in ("Sensor ID", "Sensor Reading")} for key, one in ironic[group].items()}
        assert heard["ipmi"][group] == wanted, (heard, wanted)
    fan = {"identity": "0", "reading": 1200, "reading_units": "RPM", "health": "OK"}
    assert heard["redfish"]["Fan"]["0@1"] == fan, heard
    assert list(heard["redfish"]["Power"]) == ["0:Power@1"], heard
    api.stop()

    # RabbitMQ keeps names with `amq.` for itself.
    listener = Listener(url, TOPIC, amqp_durable_queues=True)
    api.start(DEFAULT={"notification_level": "info"}, oslo_messaging_notifications={"topics": ["amq.sensors"]})
    api.logs("could not send sensor readings")
    api.ask("POST", "chassis", {"description": "passes"})
    listener.expect_whole("chassis.create", description="passes")


def secure_broker(stack: Stack, port: int) -> dict[str, object]:
    """Gives RabbitMQ a user, a virtual host, and a TLS port that wants client certificates; the options for it."""
    new = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes"]
    ca, certificate, key = (str(stack.dir / name) for name in ("ca.pem", "own.pem", "own.key"))
    stack.run(*new, "-subj", "/CN=ca", "-keyout", "ca.key", "-out", ca)
    leaf = ["-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"]
    stack.run(*new, "-subj", "/CN=own", "-keyout", key, "-out", certificate, "-CA", ca, "-CAkey", "ca.key", *leaf)
    file = stack.etc / "rabbitmq.conf"
    file.write_text(
        f"default_user = openstack\ndefault_pass = {SECRET},\ndefault_vhost = cloud\n"
        f"listeners.ssl.1 = 127.0.0.1:{port}\nssl_options.cacertfile = {ca}\n"
        f"ssl_options.certfile = {certificate}\nssl_options.keyfile = {key}\n"
        "ssl_options.verify = verify_peer\nssl_options.fail_if_no_peer_cert = true\n"
    )
    stack.environment["RABBITMQ_CONFIG_FILE"] = str(file)
    return {"ssl": True, "ssl_ca_file": ca, "ssl_cert_file": certificate, "ssl_key_file": key}


def rabbitmqctl(stack: Stack, *words: str) -> None:
    variables = [f"HOME={stack.dir}", f"ERL_EPMD_PORT={stack.ports['epmd']}"]
    node = f"baton{stack.ports['rabbitmq']}@localhost"
    stack.run("env", *variables, "/usr/lib/rabbitmq/bin/rabbitmqctl", "-n", node, *words)


def outages(stack: Stack, binary: str) -> None:
    """TLS, quorum queues, and two hosts of which the first is down."""
    port, login = free_port(), f"openstack:{SECRET}%2C@127.0.0.1"
    tls, quorum = secure_broker(stack, port), {"rabbit_quorum_queue": True, "rabbit_quorum_delivery_limit": 9}
    url = f"rabbit://{login}:{free_port()},{login}:{port}/cloud"
    stack.start_queue()
    api = Conductor(stack, binary, 1, [free_port()])

    def start(url: str, **options: object) -> None:
        api.start(
            oslo_messaging_notifications={"transport_url": url},
            oslo_messaging_rabbit={**tls, **quorum, **options},
            notifier={"backlog_mib": 1},
        )
        eventually("the conductor", api.serves)

    def create(description: str, size: int = 0) -> None:
        api.ask("POST", "chassis", {"description": description, "extra": {"filling": "x" * size}})

    def settled(sent: int, dropped: int) -> None:
        names = ("sent_total", "dropped_total", "waiting")
        eventually(f"{sent} sent, {dropped} dropped", lambda: [api.metric(n) for n in names] == [sent, dropped, 0])

    start(url.replace("127.0.0.1", "localhost"))
    api.logs("invalid peer certificate")
    api.stop()
    start(url.replace("%2C", "wrong"))
    api.logs(f"{port}: could not log in")
    create("lost at the end")
    api.stop()
    api.logs("notifications_dropped")

    start(url)
    create("deleted with its queue")
    settled(2, 0)
    rabbitmqctl(stack, "delete_queue", "-p", "cloud", f"{TOPIC}.info")
    create("before the restart")
    settled(4, 0)
    stack.end("rabbitmq")
    create("during the restart")
    api.logs("notifications_failing")
    stack.start_queue()
    settled(6, 0)

    # RabbitMQ reads nothing during an alarm. Twenty of these messages fill the backlog.
    rabbitmqctl(stack, "set_vm_memory_high_watermark", "0")
    for number in range(15):
        create(f"alarm {number}", 50_000)
    api.logs("notifications_dropped")
    assert api.metric("sent_total") == 6
    rabbitmqctl(stack, "set_vm_memory_high_watermark", "0.9")
    settled(26, 10)

    # It declares the queue that baton has created, which fails if they differ.
    listener = Listener(f"rabbit://{login}:{stack.ports['rabbitmq']}/cloud", TOPIC, **quorum)
    create("before the end")
    api.stop()
    for description in [
        "before the restart",
        "during the restart",
        *(f"alarm {n}" for n in range(10)),
        "before the end",
    ]:
        listener.expect_whole("chassis.create", description=description)

    # Only failures, and a second topic whose queue takes nothing.
    rabbitmqctl(stack, "set_policy", "-p", "cloud", "full", "^full", '{"max-length": 0, "overflow": "reject-publish"}')
    api.options["DEFAULT"] |= {"notification_level": "warning", "versioned_notifications_topics": ["full", TOPIC]}
    start(url, rabbit_quorum_queue=False)
    api.ask("POST", "nodes", {"name": "n", "driver": "fake-hardware", "driver_info": {"fake_failures": "power"}})
    api.ask("PUT", "nodes/n/states/power", {"target": "power on"})
    listener.expect("node.power_set.error", to_power="power on")
    settled(1, 1)

    # A server that hangs keeps its connections open. Only the missing heartbeats show it.
    os.killpg(stack.running["rabbitmq"].pid, signal.SIGSTOP)
    try:
        api.ask("PUT", "nodes/n/states/power", {"target": "power off"})
        api.logs("the connection was lost")
    finally:
        os.killpg(stack.running["rabbitmq"].pid, signal.SIGCONT)
    settled(2, 2)
    listener.expect("node.power_set.error", to_power="power off")
    api.stop()


def main() -> None:
    scenario, binary, directory = sys.argv[1:]
    stack = Stack(pathlib.Path(directory))
    try:
        {"events": events, "sensors": sensors, "outages": outages}[scenario](stack, binary)
    except BaseException:
        for log in stack.dir.glob("conductor-*.log"):
            print(log.name, log.read_text()[-3000:], file=sys.stderr)
        raise
    finally:
        for server in Listener.servers:
            server.stop()
            server.wait()
        for name, process in stack.running.items():
            # Conductors that stop together would wait for each other.
            if name.startswith("conductor"):
                process.kill()
        stack.stop()


if __name__ == "__main__":
    main()
