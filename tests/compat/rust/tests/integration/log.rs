//! Public names of `stead_log` at commit `3c48d1b`.

items! { stead_log:
    Append Appended Checkpoint CheckpointError Committed Damage DamageKind Draft Expect Leases Ledger Line Log
    LogError LogPoint Machine MachineError Marker MemoryLog NextLines Outcome Precondition Rejection Renewal
    Salvage SealCandidate SegmentError SegmentOptions SegmentWriter Tail Verified VerifyError checkpoint
    command compress conformance driver install_sealed lease log_conformance longest_valid memory scan seal
    sealed_file segment tail unsealed verify verify_with writer
}
fields! { stead_log::Append: node tenant require events blocks }
methods! { stead_log::Append: check }
fields! { stead_log::Appended: first last }
fields! { stead_log::Checkpoint: at head node position signature tenant }
methods! { stead_log::Checkpoint: against from_line of_sealed sign to_line verify }
items! { stead_log::CheckpointError: Malformed Node Signature Shorter Rewritten Log }
fields! { stead_log::Committed: marker term appends }
fields! { stead_log::Damage: segment line position source }
items! { stead_log::DamageKind: Chain Changed Truncated TooLong Frame }
fields! { stead_log::Draft: actor at body cause id }
items! { stead_log::Expect: Absent Present ETag Event }
fields! { stead_log::Line: seq bytes }
methods! { stead_log::Line: cid event }
items! { stead_log::LogError: Rejected Invalid Full Busy Unavailable }
fields! { stead_log::LogPoint: head segment offset }
items! { stead_log::MachineError: Io Damaged Full }
fields! { stead_log::Marker: index driver }
items! { stead_log::Precondition:
    BucketExists BucketAbsent BucketEmpty Object VersionExists UploadOpen UploadParts Unlocked KeyAbsent
    KeyActive LockFree LockHeld ConfigAt Term LogAt SegmentUnsealed
}
fields! { stead_log::Renewal: name token of }
fields! { stead_log::Salvage: point damage }
fields! { stead_log::SealCandidate: first last head path }
items! { stead_log::SegmentError: Io Damaged Event NoSuchPoint SyncFailed }
methods! { stead_log::SegmentError: is_full }
fields! { stead_log::SegmentOptions: rotate_bytes }
methods! { stead_log::SegmentWriter: flush head open point push push_line rollback sync }
methods! { stead_log::Tail: head open publish read reopen tenants wait_past }
fields! { stead_log::Verified: head segments }

items! { stead_log::checkpoint: Checkpoint CheckpointError }

items! { stead_log::command: Append Appended Draft Expect INLINE_MAX Precondition Rejection }

items! { stead_log::conformance: Ledger LedgerState log_conformance }
fields! { stead_log::conformance::LedgerState: events buckets blocks checkpoints marker disorder }

items! { stead_log::driver: Committed Log LogError Machine MachineError Marker NextLines Outcome }

items! { stead_log::lease: Leases Renewal }

items! { stead_log::memory: MemoryLog }

items! { stead_log::seal: SealCandidate compress install_sealed unsealed }

items! { stead_log::segment: Damage DamageKind LogPoint ROTATE_BYTES SegmentError SegmentOptions sealed_file }

items! { stead_log::tail: Line Tail }

items! { stead_log::verify: Salvage Verified VerifyError longest_valid scan verify verify_with }

items! { stead_log::writer: SegmentWriter }
