#!/usr/bin/python
"""Manage a bucket."""

from __future__ import annotations

from ansible_collections.stead.cluster.plugins.module_utils.stead import STATE, Stead

DOCUMENTATION = """
module: bucket
short_description: Manage a bucket
description: Manage a bucket.
extends_documentation_fragment: stead.cluster.common
options:
  name: {type: str, required: true, description: The bucket.}
  state: {type: str, choices: [present, absent], default: present, description: Only an empty bucket can be deleted.}
  versioned: {type: bool, default: false, description: Keep versions. It applies only when the bucket is created.}
  copies: {type: int, description: The number of replicas.}
  schema: {type: str, description: "The type of its objects, as NAME:Type, or none."}
"""

EXAMPLES = """
- stead.cluster.bucket: {name: photos, copies: 3}
"""


def main() -> None:
    options = {"versioned": {"type": "bool", "default": False}, "copies": {"type": "int"}, "schema": {"type": "str"}}
    stead = Stead({"name": {"type": "str", "required": True}, "state": STATE, **options})
    name, copies, schema = (stead.options[option] for option in ("name", "copies", "schema"))
    bucket: dict = next((own for own in stead.read("bucket", "list")["buckets"] if own["name"] == name), {})
    if stead.options["state"] == "absent":
        if bucket:
            stead.change("bucket", "delete", "--", name)
        stead.finish()
    if schema not in (None, "none") and schema not in [f"{own['name']}:{kind}" for own in stead.read("schema", "list") for kind in own["types"]]:
        stead.module.fail_json(msg=f"The type {schema} does not exist.")
    if not bucket:
        stead.change("bucket", "create", *["--versioned"] * stead.options["versioned"], "--", name)
    elif stead.options["versioned"] and bucket["versioning"] != "enabled":
        stead.module.warn(f"Bucket {name} exists without versioning. Enable it with an S3 client or the console.")
    if copies not in (None, bucket.get("copies")):
        stead.change("bucket", "set", f"--copies={copies}", "--", name)
    if schema is not None:
        types = {own["name"]: own["type"] for own in stead.read("schema", "bindings") if own["kind"] == "bucket"}
        if types.get(name, "none") != schema:
            stead.change("bucket", "set", f"--schema={schema}", "--", name)
    stead.finish()


if __name__ == "__main__":
    main()
