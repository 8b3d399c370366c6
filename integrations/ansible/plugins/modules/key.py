#!/usr/bin/python
"""Manage an access key."""

from __future__ import annotations

from ansible_collections.stead.cluster.plugins.module_utils.stead import STATE, Stead

DOCUMENTATION = """
module: key
short_description: Manage an access key
description: Manage an access key.
extends_documentation_fragment: stead.cluster.common
options:
  name: {type: str, required: true, description: The user. The key is identified by its user and its scope.}
  state: {type: str, choices: [present, absent], default: present, description: Absent revokes every key of this user with this scope.}
  read_only: {type: bool, default: false, description: Allow only reads.}
  buckets: {type: list, elements: str, default: [], description: "Limit the key to these buckets, or to other resources as KIND/NAME."}
"""

EXAMPLES = """
- stead.cluster.key: {name: backup, buckets: [photos]}
  register: key  # key.secret_key is returned only once
  no_log: true
"""


def has_scope(key: dict, read_only: bool, wanted: list[str]) -> bool:
    """Whether a listed key has the wanted grants. A bare name stands for the key's grants of that name."""
    grants = key.get("grants") or key["scope"].get("buckets", [])
    spellings = [{grant, grant.split("/", 1)[-1]} for grant in grants]
    is_same = all(own & set(wanted) for own in spellings) and set(wanted) <= set().union(*spellings)
    return is_same and key["scope"].get("read_only", False) == read_only


def main() -> None:
    scope = {"read_only": {"type": "bool", "default": False}, "buckets": {"type": "list", "elements": "str", "default": []}}
    stead = Stead({"name": {"type": "str", "required": True}, "state": STATE, **scope})
    name, read_only, buckets = (stead.options[option] for option in ("name", "read_only", "buckets"))
    keys = [
        key["access_key"]
        for key in stead.read("key", "list")["keys"]
        if key["name"] == name and not key.get("revoked") and has_scope(key, read_only, buckets)
    ]
    if stead.options["state"] == "absent":
        for key in keys:
            stead.change("key", "revoke", key)
        stead.finish()
    if keys:
        stead.finish(access_key=keys[0])
    key = stead.change("key", "create", *["--read-only"] * read_only, *(f"--bucket={own}" for own in buckets), "--", name)
    stead.finish(access_key=key.get("access_key"), secret_key=key.get("secret_key"))


if __name__ == "__main__":
    main()
