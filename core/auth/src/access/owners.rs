//! Resources that belong to an app, a virtual machine or a managed PostgreSQL database.
//!
//! An owner runs the files in its volumes, and keeps secrets there. Using such a resource therefore also needs the
//! matching action on its owner. The name decides, so the rule holds before the owner exists and after its removal.

/// Stands for an owner whose name is not part of the resource's. Only a grant on all names matches it.
const ANY_NAME: &str = "*";

const APP: [&str; 2] = ["apps:Read", "apps:Write"];
const DATABASE: [&str; 2] = ["postgres:Read", "postgres:Write"];
const MACHINE: [&str; 2] = ["vms:Read", "vms:Write"];

/// The action on its owner, and the owner's name, that using a resource of a service also needs.
pub fn owner_action<'a>(service: &str, resource: &'a str, writes: bool) -> Option<(&'static str, &'a str)> {
    let ([read, write], owner) = match service {
        "volumes" => volume_owner(resource)?,
        "s3" | "snapshots" | "files" if is_wal_archive(resource) => (DATABASE, ANY_NAME),
        // A context is addressed by its digest, so storing one cannot change another build.
        "images" if !writes && resource.ends_with("/build-context") => (APP, ANY_NAME),
        _ => return None,
    };
    Some((if writes { write } else { read }, owner))
}

/// The volumes of workloads are named `APP.VOLUME`, `PG-DATABASE.VOLUME` and `vm-MACHINE[-UEFI|-ISO]`.
fn volume_owner(volume: &str) -> Option<([&'static str; 2], &str)> {
    if let Some((app, _)) = volume.split_once('.') {
        return Some(app.strip_prefix("PG-").map_or((APP, app), |database| (DATABASE, database)));
    }

    let disk = volume.strip_suffix("-UEFI").or(volume.strip_suffix("-ISO")).unwrap_or(volume);
    Some((MACHINE, disk.strip_prefix("vm-")?))
}

/// Whether `BUCKET` or `BUCKET/KEY` is in the archived WAL of a database, which its server would replay.
fn is_wal_archive(resource: &str) -> bool {
    resource.strip_prefix("postgres-wal-").is_some_and(|rest| {
        let id = rest.split('/').next().unwrap_or_default();
        id.len() == 8 && id.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}

#[cfg(test)]
mod tests {
    use crate::Identity;
    use crate::access::policy::{Key, RolePolicy, Values};
    use crate::access::{Action, Rights};
    use serde_json::json;
    use std::sync::Arc;
    use stead_runtime::Clock;

    struct NoValues;

    impl Values for NoValues {
        fn get(&self, _: &Key) -> Option<Vec<String>> {
            None
        }
    }

    /// The role `writer`, and a role that allows `action` on `resource`.
    fn writer_with(action: &str, resource: &str) -> Rights {
        let policy =
            RolePolicy::generated(&json!([{"Effect": "Allow", "Action": action, "Resource": resource}]));
        let writer = RolePolicy::built_in("writer").unwrap();
        Rights::new(vec![("writer".into(), writer), ("own".into(), Arc::new(policy))], Clock::system())
    }

    #[test]
    fn a_volume_needs_the_matching_action_on_its_owner() {
        let who = Identity::test("wendy");
        for (volume, service, owner) in [
            ("blog.site", "apps", "blog"),
            ("blog.anon.web--data", "apps", "blog"),
            ("vm-tools.data", "apps", "vm-tools"),
            ("PG-shop.1", "postgres", "shop"),
            ("vm-desk", "vms", "desk"),
            ("vm-desk-UEFI", "vms", "desk"),
            ("vm-desk-ISO", "vms", "desk"),
        ] {
            let answers = |verb: &str, name: &str| {
                let rights =
                    writer_with(&format!("{service}:{verb}"), &format!("arn:stead:{service}:::{name}"));
                assert!(rights.allows(&who, "volumes:Write", "scratch"));
                ["volumes:Read", "volumes:Write"].map(|action| rights.allows(&who, action, volume))
            };

            assert_eq!(answers("*", "other"), [false, false], "{volume}");
            assert_eq!(answers("Read", owner), [true, false], "{volume}");
            assert_eq!(answers("*", owner), [true, true], "{volume}");
        }
    }

    #[test]
    fn archived_wal_needs_the_action_on_all_databases() {
        let answers = |rights: Rights, object: &str| {
            [Action::GetObject, Action::PutObject]
                .map(|action| rights.decide_s3(action, object, &NoValues).unwrap().allows)
        };
        let one = || writer_with("postgres:*", "arn:stead:postgres:::shop");

        assert_eq!(answers(one(), "postgres-wal-0123abcd/segment"), [false, false]);
        assert_eq!(answers(one(), "postgres-wal-notes/segment"), [true, true]);
        assert_eq!(
            answers(writer_with("postgres:Read", "*"), "postgres-wal-0123abcd/segment"),
            [true, false]
        );
    }

    #[test]
    fn a_builder_stores_a_context_but_does_not_read_it() {
        let who = Identity::test("wendy");
        let builder = writer_with("jobs:*", "*");

        assert!(builder.allows(&who, "images:Write", "blog/build-context"));
        assert!(!builder.allows(&who, "images:Read", "blog/build-context"));
        assert!(writer_with("apps:Read", "*").allows(&who, "images:Read", "blog/build-context"));
    }
}
