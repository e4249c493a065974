"""Judges rules as Ironic does: reads a list of cases from standard input and writes a list of verdicts.

With the argument `ironic` it reads callers and resources instead, and writes the verdicts of all of Ironic's own
rules by name. With `files` it does the same for each of some generated policy files.
"""

import json
import random
import sys
import tempfile
import warnings
from types import SimpleNamespace
from typing import Any

from ironic.common import policy
from ironic.conf import CONF
from oslo_policy import _checks, _parser
from oslo_policy.policy import Enforcer

# The part of an enforcer that checks use.
enforcer: Any = SimpleNamespace(rules={"mine": _parser.parse_rule("project_id:%(node.owner)s")})


def judge(check: Any, resource: Any, caller: Any) -> bool:
    return bool(_checks._check(check, resource, caller, enforcer, None))


def generate(dice: random.Random, defaults: list[Any], number: int) -> dict[str, str]:
    """Returns the rules of a policy file. The first files try each special case of all rules that were split."""
    checks = ["role:admin", "role:member", "role:service", "system_scope:all", "rule:is_admin", "rule:is_node_lessee"]
    checks += ["rule:ours", "rule:service_role", "project_id:%(node.owner)s", "not role:reader", "@", "!"]

    def rule() -> str:
        return dice.choice([" and ", " or "]).join(dice.sample(checks, dice.randint(1, 3)))

    split = [one for one in defaults if one.deprecated_rule and one.deprecated_rule.name != one.name]
    rules = {"ours": "role:manager or project_name:%(config.service_project_name)s", "introspection:start": rule()}
    for one in split:
        general = one.deprecated_rule
        special = ["role:member", f"({general.check_str})", f"rule:{one.name}"]
        if number < len(special):
            rules[general.name] = special[number]
        elif dice.random() < 0.4:
            rules[dice.choice([general.name, one.name])] = rule()
    if number >= 3:
        rules |= {one.name: rule() for one in dice.sample(defaults, 30)}
        rules["admin_api"] = dice.choice(["role:manager", "rule:ours"])
    if number % 3 == 2:
        rules["service_role"] = "role:reader and project_name:%(config.service_project_name)s"
    return rules


def judge_files(callers: list[Any], resources: list[Any]) -> list[Any]:
    warnings.simplefilter("ignore")
    CONF([], default_config_files=[], default_config_dirs=[])
    # Agents have no token, and nothing checks the rule that is from before the scopes.
    actions = [one for one in policy.list_policies() if one.scope_types and "pre_rbac" not in one.name]
    dice = random.Random(1)
    cases = []
    for number in range(10):
        text = "".join(f"{name}: {rule!r}\n" for name, rule in generate(dice, actions, number).items())
        elevated = number % 2 == 0
        # `ironic/common/context.py` adds the name only with `rbac_service_role_elevated_access`.
        targets = [{key: one[key] for key in one if elevated or not key.startswith("config.")} for one in resources]
        with tempfile.NamedTemporaryFile("w", buffering=1) as file:
            print(text, file=file)
            real = Enforcer(CONF, policy_file=file.name)
            real.register_defaults(policy.list_policies())
            real.load_rules()
        real.use_conf = False
        verdicts = {
            one.name: [[bool(real.enforce(one.name, target, caller)) for target in targets] for caller in callers]
            for one in actions
        }
        cases.append({"text": text, "elevated": elevated, "verdicts": verdicts})
    return cases


asked = json.load(sys.stdin)
verdicts: Any
if sys.argv[1:] == ["files"]:
    verdicts = judge_files(asked["callers"], asked["resources"])
elif sys.argv[1:] == ["ironic"]:
    enforcer.rules = {rule.name: _parser.parse_rule(rule.check_str) for rule in policy.list_policies()}
    verdicts = {
        name: [[judge(rule, resource, caller) for resource in asked["resources"]] for caller in asked["callers"]]
        for name, rule in enforcer.rules.items()
    }
else:
    verdicts = []
    for case in asked:
        caller = {"roles": case["roles"], "project_id": case["project_id"]}
        verdicts.append(judge(_parser.parse_rule(case["rule"]), {"node.owner": case["owner"]}, caller))
json.dump(verdicts, sys.stdout)
