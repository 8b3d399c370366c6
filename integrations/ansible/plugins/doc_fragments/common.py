"""The options of every module."""


class ModuleDocFragment:
    DOCUMENTATION: str = """
options:
  data: {type: path, description: The node's data directory. Set STEAD_SERVER in the task's environment for a remote node.}
  executable: {type: str, default: stead, description: The program to run.}
"""
