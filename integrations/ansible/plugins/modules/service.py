#!/usr/bin/python
"""Run a node as a systemd service."""

from __future__ import annotations

from pathlib import Path

from ansible_collections.stead.cluster.plugins.module_utils.stead import Stead

DOCUMENTATION = """
module: service
short_description: Run a node as a systemd service
description: Run a node as a systemd service.
extends_documentation_fragment: stead.cluster.common
options:
  options: {type: list, elements: str, default: [], description: The options of stead service install.}
"""

EXAMPLES = """
- stead.cluster.service: {options: [--listen=10.0.0.2, --join=10.0.0.1]}
  register: service  # service.code is set while the node waits for approval
"""


def main() -> None:
    stead = Stead({"options": {"type": "list", "elements": "str", "default": []}})
    if stead.module.check_mode and not stead.module.get_bin_path(stead.options["executable"]):
        stead.module.exit_json(changed=True, code=None)
    install = ["service", "install", *stead.options["options"]]
    wanted = stead.read(*install, "--dry-run")
    unit = Path(wanted["unit"])
    # A node that waits for approval is still activating.
    is_active = stead.module.run_command(["systemctl", "is-active", unit.name])[0] == 0
    if is_active and unit.exists() and unit.read_text() == wanted["text"]:
        stead.finish(code=None)
    stead.finish(code=stead.change(*install).get("code"))


if __name__ == "__main__":
    main()
