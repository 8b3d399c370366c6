"""Every kind of data that a cluster stores, for test_matrix.py.

To cover a new module, add a subclass of `Kind` that names it in `modules`, or add it to `NO_DATA`.
"""

import areas  # noqa: F401

from . import buckets, data_models, identity, services  # noqa: F401
from .base import KINDS, Dataset

__all__ = ["KINDS", "NO_DATA", "Dataset"]

# Why these modules need no kind.
NO_DATA = {
    "api": "routes requests to other modules",
    "bitswap": "transfers the blocks of ipfs-publish",
    "devices": "reads sysfs; the leases belong to the workloads of the compute module",
    "dns": "derives its records from the settings, the members and the workloads",
    "encryption": "only inspects the disks of each node",
    "floating-ip": "records only the address's current holder, which the nodes elect again",
    "fuse": "is a client of the files module",
    "ingress": "derives its routes from the workloads of the compute module",
    "inventory": "reports members and machines to other programs",
    "ldap": "serves the identity module's users read-only",
    "logs": "keeps only each node's own recent log lines",
    "mcp": "only calls the API",
    "planner": "computes forecasts from an inventory file and the membership",
    "schedules": "lists the jobs that other modules store",
    "setup": "changes the users, settings, backup targets and alert receivers of other modules",
    "power": "reads devices that the settings name",
    "process": "tests processes through the APIs of other modules",
    "system-db": "presents the state of other modules as read-only tables",
    "thumbnails": "keeps only a cache in memory",
    "upgrade": "keeps only the latest upgrade's progress, and its packages while it runs",
    "vms": "runs machines whose definitions belong to the compute module, and whose disks are volumes",
    "web": "is a client of the API",
}
