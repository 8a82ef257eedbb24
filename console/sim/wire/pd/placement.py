"""PD API handlers for placement rules and store labels, with the messages and status codes of v8.5.5."""

import json

from console.sim.physics.pd.rule_checker import apply_placement_rules, matches_constraints
from console.sim.wire.http import WireResponse, build_pretty_response

from .admin import parse_body
from .handlers import find_store
from .views import PdCall

PEER_ROLES = ("voter", "leader", "follower", "learner")
BAD_RULE_PREFIX = "[PD:placement:ErrRuleContent]invalid rule content, "


def answer_rules(q: PdCall) -> WireResponse:
    """Handle `GET /config/rules` and `GET /config/rules/group/<group>`."""
    rules = sorted(q.world.pd.config.rules.items())
    return build_pretty_response([rule for (group, _), rule in rules if not q.path_parts or group == q.path_parts[0]])


def answer_rule(q: PdCall) -> WireResponse:
    """Handle `GET /config/rule/<group>/<id>`."""
    rule = q.world.pd.config.rules.get((q.path_parts[0], q.path_parts[1]))
    return build_pretty_response(rule) if rule else build_pretty_response(None, 404)


def set_rule(q: PdCall) -> WireResponse:
    """Handle `POST /config/rule`. A rule that matches no store is rejected."""
    rule = parse_body(q.wire_request)
    group = rule.get("group_id")
    name = rule.get("id")
    count = rule.get("count")
    if not isinstance(group, str) or not group:
        return build_pretty_response(f"{BAD_RULE_PREFIX}group ID should not be empty", 400)
    if not isinstance(name, str) or not name:
        return build_pretty_response(f"{BAD_RULE_PREFIX}ID should not be empty", 400)
    if rule.get("role") not in PEER_ROLES:
        return build_pretty_response(f"{BAD_RULE_PREFIX}invalid role {rule.get('role') or ''}", 400)
    if not isinstance(count, int) or isinstance(count, bool) or count <= 0:
        return build_pretty_response(f"{BAD_RULE_PREFIX}invalid count {count}", 400)
    if not any(matches_constraints(meta, rule) for meta in q.world.pd.stores.metas.values()):
        return build_pretty_response(
            f"{BAD_RULE_PREFIX}rule '{name}' from rule group '{group}' can not match any store", 400
        )
    stored_rule = {"group_id": group, "id": name, "start_key": "", "end_key": "", "is_witness": False, **rule}
    with q.world.kernel.change():
        q.world.pd.config.rules[group, name] = stored_rule
    apply_placement_rules(q.world.pd)
    return build_pretty_response("Update rule successfully.")


def delete_rule(q: PdCall) -> WireResponse:
    """Handle `DELETE /config/rule/<group>/<id>`, which succeeds even if the rule does not exist."""
    with q.world.kernel.change():
        q.world.pd.config.rules.pop((q.path_parts[0], q.path_parts[1]), None)
    apply_placement_rules(q.world.pd)
    return build_pretty_response("Delete rule successfully.")


def set_labels(q: PdCall) -> WireResponse:
    """Handle `POST /store/N/label`. Existing labels are kept unless `force` is set."""
    meta = find_store(q)
    request_body = parse_body(q.wire_request)
    if any(not isinstance(value, str) for value in request_body.values()):
        return build_pretty_response("json: cannot unmarshal number into Go value of type string", 400)
    with q.world.kernel.change():
        meta.labels = {**({} if "force" in q.wire_request.query else meta.labels), **request_body}
    apply_placement_rules(q.world.pd)
    return build_pretty_response("The store's label is updated.")


def delete_label(q: PdCall) -> WireResponse:
    """Handle `DELETE /store/N/label`. The body is the label key as a JSON string."""
    meta = find_store(q)
    try:
        key = json.loads(q.wire_request.body or b"")
    except ValueError:
        key = None
    if not isinstance(key, str):
        return build_pretty_response("json: cannot unmarshal object into Go value of type string", 400)
    if key not in meta.labels:
        return build_pretty_response(f"the label key {key} does not exist", 500)
    with q.world.kernel.change():
        meta.labels = {k: v for k, v in meta.labels.items() if k != key}
    apply_placement_rules(q.world.pd)
    return build_pretty_response(f"The label {key} is deleted for store {meta.id}.")
