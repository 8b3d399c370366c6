//! The OCI image: one layer with Stead and the build host's C libraries and CA certificates. It needs no base image.

use super::{Format, Package, SUMMARY, VERSION, install, sha256, write};
use crate::Outcome;
use crate::process::output;
use serde_json::{Value, json};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

const UID: u32 = 65532;
const DATA: &str = "/var/lib/stead";
/// In the container's own layer, so that a restarted container notices that its volume has lost the cluster.
const RECORD_DIRECTORY: &str = "/var/lib/stead-service";
const HOST_FILES: [&str; 4] = [
    "etc/ssl/certs/ca-certificates.crt",
    "usr/share/doc/ca-certificates/copyright",
    "usr/share/doc/libc6/copyright",
    "usr/share/doc/libgcc-s1/copyright",
];

const INDEX_TYPE: &str = "application/vnd.oci.image.index.v1+json";

/// The archive of one architecture.
pub(super) const FORMAT: Format = Format {
    id: "oci",
    name: |arch| format!("stead-{VERSION}-linux-{}.oci.tar", arch.name),
    build: |package, file| archive(&[package], file),
};

/// Writes one image, which has a manifest for each package's architecture.
pub fn archive(packages: &[&Package], file: &Path) -> Outcome {
    let first = packages.first().ok_or("an image needs a package")?;
    let layout = first.work.join("oci");
    fs::create_dir_all(layout.join("blobs/sha256"))?;
    let tag = format!("localhost/stead:{VERSION}");
    let mut manifests = Vec::new();
    let mut for_docker = Vec::new();
    for package in packages {
        let (manifest, mut entry) = add_image(package, &layout)?;
        entry["RepoTags"] = match packages.len() {
            1 => json!([tag]),
            _ => json!([format!("{tag}-{}", package.elf.arch.name)]),
        };
        manifests.push(manifest);
        for_docker.push(entry);
    }
    let mut image = match &manifests[..] {
        [manifest] => manifest.clone(),
        _ => {
            let index = json!({ "schemaVersion": 2, "mediaType": INDEX_TYPE, "manifests": manifests });
            add_json(&layout, "index.v1+json", &index)?.0
        }
    };
    image["annotations"] =
        json!({ "org.opencontainers.image.ref.name": VERSION, "io.containerd.image.name": tag });
    for (name, content) in [
        ("oci-layout", json!({ "imageLayoutVersion": "1.0.0" })),
        ("index.json", json!({ "schemaVersion": 2, "manifests": [image] })),
        // `docker load` reads this file instead of the index.
        ("manifest.json", json!(for_docker)),
    ] {
        write(&layout.join(name), content.to_string())?;
    }
    let archive = first.work.join("oci.tar");
    first.tar(&archive, &layout, &["oci-layout", "index.json", "manifest.json", "blobs"], 0)?;
    fs::copy(archive, file)?;
    Ok(())
}

/// Adds one architecture. Returns the descriptor of its manifest, and its entry for `docker load`.
fn add_image(package: &Package, layout: &Path) -> Outcome<(Value, Value)> {
    let arch = package.elf.arch.name;
    let layer = layer(package)?;
    let config = json!({
        "architecture": arch,
        "os": "linux",
        "config": {
            "User": format!("{UID}:{UID}"),
            "Entrypoint": ["/usr/bin/stead"],
            "Cmd": ["up", "--listen", "0.0.0.0:7300", "--tls", "off"],
            "Env": [
                "PATH=/usr/bin",
                format!("STEAD_DATA={DATA}"),
                format!("STEAD_CLUSTER_RECORD={RECORD_DIRECTORY}/has-cluster"),
                "STEAD_HIDE_SECRETS=1",
            ],
            "ExposedPorts": { "7300/tcp": {}, "7301/tcp": {}, "7302/tcp": {}, "7303/tcp": {}, "7305/tcp": {}, "7305/udp": {} },
            "Volumes": { DATA: {} },
            "Labels": {
                "org.opencontainers.image.description": SUMMARY,
                "org.opencontainers.image.version": VERSION,
            },
        },
        "rootfs": { "type": "layers", "diff_ids": [format!("sha256:{}", sha256(&layer)?)] },
    });
    let (layer, layer_path) = add_blob(layout, "layer.v1.tar+gzip", &package.gzip(&layer)?)?;
    let (config, config_path) = add_json(layout, "config.v1+json", &config)?;
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": config,
        "layers": [layer],
    });
    let (mut manifest, _) = add_json(layout, "manifest.v1+json", &manifest)?;
    manifest["platform"] = json!({ "architecture": arch, "os": "linux" });
    Ok((manifest, json!({ "Config": config_path, "Layers": [layer_path] })))
}

fn add_json(layout: &Path, kind: &str, value: &Value) -> Outcome<(Value, String)> {
    let file = layout.join("blob.json");
    write(&file, value.to_string())?;
    add_blob(layout, kind, &file)
}

/// Builds the uncompressed root file system.
fn layer(package: &Package) -> Outcome<PathBuf> {
    let (root, arch) = (package.work.join("rootfs"), package.elf.arch);
    package.link_prefix(&root.join("usr"))?;
    let libraries = package.elf.libraries.iter().map(|name| format!("lib/{}-linux-gnu/{name}", arch.cpu));
    for path in libraries.chain([arch.loader.to_owned()]) {
        let name = path.rsplit('/').next().unwrap_or_default();
        let source = output(Command::new(arch.tool("gcc")).arg(format!("-print-file-name={name}")))?;
        install(Path::new(source.trim()), &root.join(&path), 0o755)?;
    }
    for path in HOST_FILES {
        install(&Path::new("/").join(path), &root.join(path), 0o644)?;
    }
    write(&root.join("etc/passwd"), format!("root:x:0:0::/:\nstead:x:{UID}:{UID}::{DATA}:\n"))?;
    write(&root.join("etc/group"), format!("root:x:0:\nstead:x:{UID}:\n"))?;
    write(&root.join("etc/nsswitch.conf"), "hosts: files dns\n")?;
    let create = |path, mode| {
        fs::create_dir_all(root.join(path))?;
        fs::set_permissions(root.join(path), Permissions::from_mode(mode))
    };
    create("tmp", 0o1777)?;
    create("var/lib", 0o755)?;
    let archive = package.work.join("layer.tar");
    package.tar(&archive, &root, &["."], 0)?;
    let writable = [DATA, RECORD_DIRECTORY].map(|path| path.trim_start_matches('/'));
    create(writable[0], 0o700)?;
    // A container that runs as another user must see whether the record exists.
    create(writable[1], 0o755)?;
    package.tar(&archive, &root, &writable, UID)?;
    Ok(archive)
}

/// Moves a file into the layout. Returns its descriptor and its path there.
fn add_blob(layout: &Path, kind: &str, file: &Path) -> Outcome<(Value, String)> {
    let digest = sha256(file)?;
    let descriptor = json!({
        "mediaType": format!("application/vnd.oci.image.{kind}"),
        "digest": format!("sha256:{digest}"),
        "size": file.metadata()?.len(),
    });
    let path = format!("blobs/sha256/{digest}");
    fs::rename(file, layout.join(&path))?;
    Ok((descriptor, path))
}
