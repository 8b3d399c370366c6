"""Runs the `stead` command on the managed host."""

from __future__ import annotations

import json
from typing import Any

from ansible.module_utils.basic import AnsibleModule

STATE = {"type": "str", "choices": ["present", "absent"], "default": "present"}


class Stead:
    """A module that supports check mode, with the options that all modules share."""

    def __init__(self, options: dict[str, Any], **rules: Any) -> None:
        common = {"data": {"type": "path"}, "executable": {"type": "str", "default": "stead"}}
        self.module = AnsibleModule({**common, **options}, supports_check_mode=True, **rules)
        self.options: dict[str, Any] = self.module.params
        self.changed = False

    def attempt(self, *words: str) -> tuple[int, str, str]:
        data = [f"--data={self.options['data']}"] if self.options["data"] else []
        return self.module.run_command([self.options["executable"], "--json", *data, *words], expand_user_and_vars=False)

    def read(self, *words: str) -> Any:
        status, output, errors = self.attempt(*words)
        if status != 0:
            try:
                error = json.loads(errors.splitlines()[-1])["error"]
                errors = f"{error['code']}: {error['message']}. Next step: {error['next']}"
            except (IndexError, KeyError, ValueError):
                errors = (errors or output).strip()
            self.module.fail_json(msg=errors, rc=status, changed=self.changed)
        return json.loads(output.splitlines()[-1])

    def change(self, *words: str) -> Any:
        """Returns an empty result in check mode."""
        result = {} if self.module.check_mode else self.read(*words)
        self.changed = True
        return result

    def finish(self, **result: Any) -> None:
        self.module.exit_json(changed=self.changed, **result)
