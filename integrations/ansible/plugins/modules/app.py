#!/usr/bin/python
"""Manage a Compose app."""

from __future__ import annotations

from ansible_collections.stead.cluster.plugins.module_utils.stead import STATE, Stead

DOCUMENTATION = """
module: app
short_description: Manage a Compose app
description: Manage a Compose app.
extends_documentation_fragment: stead.cluster.common
options:
  name: {type: str, required: true, description: The app.}
  state: {type: str, choices: [present, absent], default: present, description: An absent app keeps its volumes.}
  file: {type: path, description: The Compose file on the managed host. Required if the app is present.}
"""

EXAMPLES = """
- stead.cluster.app: {name: blog, file: /srv/blog/compose.yaml}
"""


def main() -> None:
    options = {"name": {"type": "str", "required": True}, "state": STATE, "file": {"type": "path"}}
    stead = Stead(options, required_if=[("state", "present", ["file"])])
    name = stead.options["name"]
    if stead.options["state"] == "absent":
        if any(app["name"] == name for app in stead.read("app", "ls")):
            stead.change("app", "down", "--", name)
        stead.finish()
    up = ["app", "up", f"--file={stead.options['file']}", f"--name={name}"]
    if stead.read(*up, "--dry-run")["changed"]:
        stead.change(*up)
    elif (app := stead.read("app", "show", "--", name))["phase"] != "running":
        stead.module.warn(f"App {name} is {app['phase']}: {app['message']}")
    stead.finish()


if __name__ == "__main__":
    main()
