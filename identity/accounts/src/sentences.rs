//! The events of the `identity` module in words.

use stead_module::Manifest;

#[rustfmt::skip]
pub fn declare(manifest: Manifest) -> Manifest {
    manifest
        .sentences("user/{audit.target:word}", &[
            ("*?audit.action=user.created", "created user {audit.target}"),
            ("*?audit.action=user.changed", "changed user {audit.target}"),
            ("*?audit.action=user.enabled", "enabled user {audit.target}"),
            ("*?audit.action=user.disabled", "disabled user {audit.target}"),
            ("*?audit.action=user.suspended", "suspended user {audit.target}"),
            ("*?audit.action=user.resumed", "ended the suspension of user {audit.target}"),
            ("*?audit.action=invitation.cancelled", "cancelled the invitation of user {audit.target}"),
            ("*?audit.action=user.deleted", "deleted user {audit.target}"),
            ("*?audit.action=user.invited", "invited user {audit.target}"),
            ("*?audit.action=invitation.accepted", "accepted the invitation of user {audit.target}"),
            ("*?audit.action=profile.changed", "changed the profile of user {audit.target}"),
            ("*?audit.action=password.set", "set the password of user {audit.target}"),
            ("*?audit.action=mfa.reset", "reset the second factors of user {audit.target}"),
            ("*?audit.action=totp.enabled", "enrolled an authenticator app for user {audit.target}"),
            ("*?audit.action=totp.disabled", "removed the authenticator app of user {audit.target}"),
            ("*?audit.action=passkey.added", "added a passkey for user {audit.target}"),
            ("*?audit.action=passkey.removed", "removed a passkey of user {audit.target}"),
            ("*?audit.action=recovery-codes.renewed", "renewed the recovery codes of user {audit.target}"),
        ])
        .sentences("group/{audit.target:word}", &[
            ("*?audit.action=group.created", "created group {audit.target}"),
            ("*?audit.action=group.changed", "changed group {audit.target}"),
            ("*?audit.action=group.deleted", "deleted group {audit.target}"),
        ])
        .sentences("role/{audit.target}", &[
            ("*?audit.action=role.created", "created role {audit.target}"),
            ("*?audit.action=role.changed", "changed role {audit.target}"),
            ("*?audit.action=role.deleted", "deleted role {audit.target}"),
        ])
        .sentences("tenant/{audit.target}", &[
            ("*?audit.action=tenant.created", "created tenant {audit.target}"),
            ("*?audit.action=tenant.quota", "set the quota of tenant {audit.target}"),
            ("*?audit.action=tenant.deleted", "deleted tenant {audit.target}"),
            ("*?audit.action=keys.rotated", "rotated the encryption key of tenant {audit.target}"),
        ])
        .sentences("secret/{audit.target}", &[
            ("*?audit.action=secret.set", "set secret {audit.target}"),
            ("*?audit.action=secret.deleted", "deleted secret {audit.target}"),
            ("*?audit.action=secret.restored", "restored secret/{audit.target} from the trash"),
            ("*?audit.action=secret.purged", "purged secret/{audit.target} from the trash"),
            ("trashed-secret", "moved secret/{audit.target} to the trash"),
            ("trashed-secret-removed", "~took secret/{audit.target} out of the trash"),
        ])
        .sentences("", &[
            ("*?audit.action=signin", "signed in ({audit.target})"),
            ("*?audit.action=signout", "signed out ({audit.target})"),
            ("*?audit.action=role.assumed", "assumed a role ({audit.target})"),
            ("*?audit.action=device.approved", "approved the sign-in of a device ({audit.target})"),
            ("*?audit.action=key.created", "created access key {audit.target}"),
            ("*?audit.action=key.bound", "bound the grants of access key {audit.target}"),
            ("*?audit.action=key.narrowed", "narrowed access key {audit.target}"),
            ("*?audit.action=key.revoked", "revoked access key {audit.target}"),
            ("*?audit.action=key.abandoned", "abandoned the lost encryption key {audit.target}"),
            ("*?audit.action=root.rotated", "replaced the root access key with {audit.target}"),
            ("*?audit.action", "recorded {audit.action} for {audit.target}"),
            ("key?row.destroyed", "~destroyed an encryption key"),
            ("user", "~updated a user"),
            ("user-removed", "~removed a user"),
            ("group", "~updated a group"),
            ("group-removed", "~removed a group"),
            ("role", "~updated a role"),
            ("role-removed", "~removed a role"),
            ("tenant", "~updated a tenant"),
            ("tenant-removed", "~removed a tenant"),
            ("credential", "~updated a session or access key"),
            ("credential-removed", "~removed a session or access key"),
            ("key-grants", "~updated the grants of an access key"),
            ("key-grants-removed", "~removed the grants of an access key"),
            ("key", "~updated an encryption key"),
            ("key-removed", "~removed an encryption key"),
            ("profile", "~updated a user's profile"),
            ("profile-removed", "~removed a user's profile"),
            ("ticket", "~updated a single-use ticket"),
            ("ticket-removed", "~removed a single-use ticket"),
            ("secret", "~updated a secret"),
            ("secret-removed", "~removed a secret"),
        ])
}
