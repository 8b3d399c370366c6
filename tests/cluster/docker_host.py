"""Writes the files of a stopped Docker host into a directory. No Docker engine runs."""

import hashlib
import json
from pathlib import Path
from typing import Any


def identifier(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


class DockerHost:
    """The field names are those of moby's `Container`, `MountPoint` and local volume driver."""

    def __init__(self, root: Path, data_root: str = "/var/lib/docker") -> None:
        self.root = root
        self.data_root = data_root
        self.write(f"{data_root}/volumes/metadata.db", "")
        self.path(f"{data_root}/containers").mkdir()

    def path(self, path: str) -> Path:
        return self.root / path.lstrip("/")

    def write(self, path: str, content: object) -> Path:
        file = self.path(path)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(content if isinstance(content, str) else json.dumps(content))
        return file

    def volume(self, name: str, **files: str) -> Path:
        directory = self.path(f"{self.data_root}/volumes/{name}/_data")
        directory.mkdir(parents=True)
        for file, text in files.items():
            (directory / file).write_text(text)
        return directory

    def compose(self, project: str, services: dict[str, Any], **top: object) -> Path:
        services = {name: {"image": "web:1", "restart": "always", **service} for name, service in services.items()}
        return self.write(f"/srv/{project}/compose.yaml", {"services": services, **top})

    def container(
        self,
        project: str,
        service: str,
        mounts: dict[str, str],
        config: dict[str, Any] | None = None,
        labels: dict[str, str] | None = None,
        **fields: object,
    ) -> Path:
        """`mounts` maps each target to a host path or a volume's name. An empty project means `docker run`."""
        labels = {
            "project": project,
            "service": service,
            "oneoff": "False",
            "container-number": "1",
            "project.working_dir": f"/srv/{project}",
            "project.config_files": f"/srv/{project}/compose.yaml",
            **(labels or {}),
        }
        name = f"{project}-{service}-{labels['container-number']}" if project else service
        points = {}
        for target, source in mounts.items():
            bind = {"Type": "bind", "Source": source, "Name": "", "Driver": ""}
            volume = {"Type": "volume", "Source": "", "Name": source, "Driver": "local"}
            points[target] = {"Destination": target, "RW": True, "Spec": {}, **(bind if source.startswith("/") else volume)}
        record = {
            "ID": identifier(name),
            "Name": f"/{name}",
            "Created": "2026-01-02T03:04:05.000000006Z",
            "State": {"Running": False, "Pid": 0, "ExitCode": 0},
            "Driver": "overlay2",
            "Image": f"sha256:{identifier('image')}",
            "ImageManifest": None,
            "MountPoints": points,
            "Config": {
                "Image": "web:1",
                "Env": None,
                "Cmd": None,
                "Entrypoint": None,
                "User": "",
                "Labels": {f"com.docker.compose.{key}": value for key, value in labels.items() if project},
                **(config or {}),
            },
            **fields,
        }
        return self.write(f"{self.data_root}/containers/{identifier(name)}/config.v2.json", record)
