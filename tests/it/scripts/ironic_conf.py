"""Reads generated ironic.conf files as Ironic does, and compares the result with `baton config from-ironic`.

The arguments are the baton program and, optionally, a seed and the number of random cases. Prints the differences.
"""

import logging
import random
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import oslo_messaging.opts
import tomllib
from ironic.common import rpc
from ironic.conf import CONF
from keystoneauth1 import loading
from keystonemiddleware import opts as middleware_opts
from oslo_config import cfg, types
from oslo_policy import opts as policy_opts

Name = tuple[str, str]

# The options whose default in baton stays, with the reason.
OWN_DEFAULTS = {
    "host": "both use the name of the machine",
    "transport_url": "baton needs no broker",
    "connection_cache_size": "Ironic's default only costs logins",
    "instance_master_path": "the two cannot share an image store",
    "timeout": "every request of baton has a deadline",
    "service_type": "baton also finds Cinder under Ironic's `volumev3`, and the other defaults are equal",
    "allowed_vlans": "all of them, in another notation",
    "socat_address": "written only with `my_ip` and a console that needs it",
    "configdrive_swift_temp_url_duration": "written only if config drives go to an object store",
    "policy_file": "written only if the file exists",
    "webserver_verify_ca": "both verify by default, in another notation",
}
# The options that depend on others, or have a notation of their own. The tests of the conversion cover them.
NOT_GENERATED = re.compile(
    r"(api\.(cert_file|key_file|public_endpoint|disallow_clean_steps)|deploy\.http_url|oslo_policy\..*|.*_interfaces?$"
    r"|.*hardware_types|.*verify_ca|.*use_object_store|conductor\.disallowed_.*|fake\..*|.*conductor_group)$"
)
WORDS = ["a", "b c", "x=y:z", "#1", ";", "'", '"', "ü", "%(a)s", "$$", "\\$", "$ 1", "${", "${my_ip}", "$my_ip/", "[x]"]


def ironic_options() -> dict[Name, Any]:
    """Registers the options of the libraries as a running Ironic does, and returns all options."""
    rpc.set_defaults(control_exchange="ironic")
    for library in (oslo_messaging.opts.list_opts(), policy_opts.list_opts(), middleware_opts.list_auth_token_opts()):
        for group, options in library:
            CONF.register_opts(options, group=None if group == "DEFAULT" else group)
    for group in ("nova", "glance", "swift", "neutron", "cinder", "keystone_authtoken"):
        for plugin in ("password", "v3applicationcredential", "v3token"):
            for option in loading.get_auth_plugin_conf_options(plugin):
                if option.dest not in CONF[group]:
                    option.required = False
                    CONF.register_opt(option, group=group)
    groups = {"DEFAULT": CONF, **CONF._groups}
    return {(name, key): info["opt"] for name, group in groups.items() for key, info in group._opts.items()}


def baton_options() -> dict[Name, tuple[str, Any]]:
    """Returns the description of the type, and the default, of each option."""
    sample = subprocess.check_output([BATON, "config", "sample"], text=True)
    found = {}
    for part in re.split(r"^\[", sample, flags=re.MULTILINE)[1:]:
        for facts, key, default in re.findall(r"^# \((.*)\n#(\w+) =(.*)$", part, flags=re.MULTILINE):
            found[part.split("]")[0], key] = (facts, tomllib.loads(f"it ={default}")["it"] if default else None)
    return found


def meaning(name: Name, value: Any) -> Any:
    """Converts a value of Ironic to the form that it has in TOML."""
    if name == ("inspector", "hooks"):
        return value.split(",")
    if name == ("oslo_messaging_notifications", "driver"):
        return "messagingv2" if "messagingv2" in value else "noop"
    if name[1].endswith("_priority_override"):
        return {step: int(priority) for line in value for step, priority in line.items()}
    return list(dict.fromkeys(value)) if isinstance(value, list) else value


def generate(dice: random.Random, name: Name) -> str | None:
    """Returns a value that both accept; None if the option is not generated."""
    option, (facts, default) = IRONIC[name], OURS[name]
    kind = option.type
    if NOT_GENERATED.match(".".join(name)):
        return None
    if name == ("oslo_messaging_notifications", "driver"):
        return dice.choice(["messagingv2", "noop", "log"])
    if isinstance(kind, types.Boolean):
        return dice.choice([str.lower, str.upper, str.title])(dice.choice(kind.TRUE_VALUES + kind.FALSE_VALUES))
    if isinstance(kind, types.Number):
        number = max(default or 0, 1) + dice.randint(0, 1)
        return str(number if default is None or not re.search(rf"to {default}\b", facts) else default)
    if choices := getattr(kind, "choices", None):
        return str(dice.choice([word for word in choices if f"`{word}`" in facts or facts.startswith("text")]))
    if facts.startswith("one of"):
        return str(dice.choice(re.findall("`(.*?)`", facts)))
    if isinstance(kind, types.Dict):
        values = ["0", "7"] if "number" in facts else ["x", "file:///a:b"]
        return ", ".join(f"deploy.{key}:{dice.choice(values)}" for key in dice.sample("abcd", 2))
    if facts.startswith("list: text"):
        return dice.choice([",", ", ", " ,\n  "]).join(dice.choices(["/a", "/b", "/c d"], k=3)) + dice.choice(["", ","])
    if facts.startswith(("text)", "path)", "secret text)")):
        if kind is not str and type(kind) is not types.String:
            return "http://a.example" if isinstance(kind, types.URI) else "a=b"
        text = f"a{dice.choice(WORDS)} {dice.choice(WORDS)}"
        return dice.choice([text, f'"{text}"', f"' {text} '", f"{text}\n\tmore"])
    return None


def spellings(name: Name) -> list[Name]:
    return [name, *((former.group or name[0], former.name or name[1]) for former in IRONIC[name].deprecated_opts)]


def line(dice: random.Random, name: Name, value: str) -> str:
    section = name[0] if name[0] == "DEFAULT" else dice.choice([str.lower, str.upper, str.title])(name[0])
    comment = dice.choice(["", "\n", "# a = b\n", "; c\n"])
    return f"[{section}]\n{comment}{name[1]}{dice.choice(['=', ' = ', ': ', ' =  '])}{value}\n"


def compare(folder: Path, texts: list[str], newline: str = "\n") -> None:
    files = [folder / f"{number}.conf" for number in range(len(texts) + 1)]
    for file, text in zip(files, ["[DEFAULT]\nmy_ip = 192.0.2.1\n", *texts], strict=True):
        file.write_text(text, encoding="utf-8", newline=newline)
    CONF([f"--config-file={file}" for file in files], default_config_dirs=[], use_env=False)
    ended = subprocess.run([BATON, "config", "from-ironic", *files], capture_output=True, text=True, check=False)
    if ended.returncode:
        DIFFERENCES.append(ended.stderr)
        return
    converted = tomllib.loads(ended.stdout)
    for name in SHARED:
        group, key = name
        theirs = meaning(name, CONF[key] if group == "DEFAULT" else CONF[group][key])
        ours = converted.get(group, {}).get(key, OURS[name][1])
        source = CONF.get_location(key, None if group == "DEFAULT" else group)
        if source is None or source.location != cfg.Locations.user:
            # Without Keystone, Ironic has no policy.
            is_unused = key == "rbac_service_role_elevated_access" and CONF.auth_strategy != "keystone"
            if key in OWN_DEFAULTS or is_unused:
                continue
        if ours != theirs and not (ours in (None, "", [], {}) and theirs in (None, "", [], {})):
            DIFFERENCES.append(f"{group}.{key}: Ironic reads {theirs!r}, baton {ours!r}")


def main(seed: int, count: int) -> None:
    dice = random.Random(seed)
    assert len(SHARED) > 300, len(SHARED)
    DIFFERENCES.extend(f"{name} is marked as baton's own" for name in SHARED if "[baton]" in OURS[name][0])
    generated = [name for name in SHARED if generate(dice, name) is not None]
    assert len(generated) > 250, len(generated)

    def file(names: list[Name], choose: Any) -> str:
        return "".join(line(dice, choose(spellings(name)), generate(dice, name) or "") for name in names)

    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        compare(folder, [])
        # Each option under each of its names, and twice.
        for at in range(max(len(spellings(name)) for name in generated)):
            compare(folder, [file(generated * 2, lambda names, at=at: names[at % len(names)])])
        # The options with several names or lines come up more often.
        weights = [20 if IRONIC[name].multi or IRONIC[name].deprecated_opts else 1 for name in generated]
        for _ in range(count):
            texts = [file(dice.choices(generated, weights, k=80), dice.choice) for _ in range(dice.randint(1, 3))]
            compare(folder, texts, dice.choice(["\n", "\r\n", "\r"]))
    sys.exit("\n".join(list(dict.fromkeys(DIFFERENCES))[:30]) or None)


# oslo.config warns of each former name.
logging.disable(logging.WARNING)
BATON = sys.argv[1]
IRONIC, OURS = ironic_options(), baton_options()
SHARED = [name for name in OURS if name in IRONIC]
DIFFERENCES: list[str] = []
main(*map(int, sys.argv[2:] or (1, 30)))
