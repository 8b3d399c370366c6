//! Public names of `stead_cluster` at commit `3c48d1b`.

items! { stead_cluster:
    Ahead Call Classes ClusterError ClusterOptions CopyProgress Damage Door Errands FOUNDER Facts JoinOptions
    Joined KnownMember LOG LastKnown LevelOptions MAX_COPIES Nearby NodeStatus NotFound RaftLog Relay
    RelayError Start Status Survival Ticket TicketError Together Traffic USUAL_COPIES Waiting Wants
    decide_to_recover find_at find_nearby join last_known start
}
fields! { stead_cluster::Ahead: events undecided blocks }
methods! { stead_cluster::Classes: is_piece note note_stripe of raise }
items! { stead_cluster::ClusterError: Io Damaged Newer Diverged Full Stopped Raft Mesh NoLeader Refused }
fields! { stead_cluster::ClusterOptions:
    dir node clock rng tasks space checkpoint_every checkpoint_bytes number together
}
methods! { stead_cluster::ClusterOptions: new }
fields! { stead_cluster::CopyProgress: level_at missing fetched fetched_bytes busy_ms given_up owes taking }
methods! { stead_cluster::CopyProgress: remaining_seconds }
fields! { stead_cluster::Damage: file offset index why advice }
methods! { stead_cluster::Door: port }
fields! { stead_cluster::Facts: domains capacity start }
fields! { stead_cluster::JoinOptions: secret listen relay label release witness facts lot }
fields! { stead_cluster::Joined: number door shared members }
fields! { stead_cluster::KnownMember: node label voter }
fields! { stead_cluster::LastKnown: members ahead newer }
fields! { stead_cluster::LevelOptions: every bytes_per_second out_after surplus_after }
fields! { stead_cluster::Nearby: ticket label cluster }
fields! { stead_cluster::NodeStatus:
    number node label addresses voter leader witness facts draining out asleep up behind described_at
}
items! { stead_cluster::NotFound: Silent Stranger Apart }
methods! { stead_cluster::RaftLog:
    announce answering approve copies describe drain drill end_drill errand failed hand_over is_awake
    is_removed keep_leases leader_name lie_down look_for mesh_port nodes on_call on_cluster_stop on_errand
    remove served share status step_down stop stop_all survival ticket traffic uploading votes waiting
}
fields! { stead_cluster::Start: cards start_watts run_watts breaker_watts }
fields! { stead_cluster::Status:
    term leader voters last_log applied durable purged wal_bytes wal_syncs wal_sync_micros wal_entries
    wal_stalled
}
fields! { stead_cluster::Survival: losses votes spare_votes spare_copies behind }
fields! { stead_cluster::Ticket: node addresses }
methods! { stead_cluster::Ticket: is_meant }
fields! { stead_cluster::Together:
    secret listen relay member tail store label facts level wants known door announce told
}
fields! { stead_cluster::Traffic: round_trip sent_bytes received_bytes lost_packets sent_packets }
fields! { stead_cluster::Waiting: node label code }
