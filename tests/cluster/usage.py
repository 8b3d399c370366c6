"""The memory, CPU time and disk space that a process or a directory uses."""

import contextlib
import os
from collections import Counter
from collections.abc import Collection
from pathlib import Path


def proc_field(pid: int, file: str, name: str) -> int:
    """A number from a file such as /proc/PID/io. Raises KeyError if the file lacks it."""
    fields = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/{file}").read_text().splitlines())
    return int(fields[name].split()[0])


def memory_mib(pid: int, name: str) -> float:
    """`name` is a line of /proc/PID/status, such as VmRSS."""
    return proc_field(pid, "status", name) / 1024


def cpu_us(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) * 1e6 / os.sysconf("SC_CLK_TCK")


def disk_use(root: Path, skip: Collection[str] = ()) -> Counter[str]:
    """Allocated bytes by top-level entry. Directories named in `skip` are left out."""
    use: Counter[str] = Counter()
    for directory, directories, files in os.walk(root):
        parents = Path(directory).relative_to(root).parts
        directories[:] = [name for name in directories if name not in skip]
        for name in directories + files:
            with contextlib.suppress(FileNotFoundError):
                use[parents[0] if parents else name] += os.lstat(f"{directory}/{name}").st_blocks * 512
    return use
