//! Public names of `stead_runtime` at commit `3c48d1b`.

items! { stead_runtime:
    Adjustable Buffer Buffers Changes Clock ManualTime Rng Shutdown Space TaskInfo TaskKind Tasks Threads
    TimeSource blocking blocking_behind free_bytes total_bytes
}
methods! { stead_runtime::Buffer: share }
methods! { stead_runtime::Buffers: new take }
methods! { stead_runtime::Clock: from_source instant now_micros reach shared_instant slept system }
methods! { stead_runtime::ManualTime: advance new sleep }
methods! { stead_runtime::Rng: below fill seeded system }
methods! { stead_runtime::Shutdown: is_set wait }
methods! { stead_runtime::Space: admits free has new reserve }
fields! { stead_runtime::TaskInfo: kind name since }
items! { stead_runtime::TaskKind: Connection Listener Core Background }
methods! { stead_runtime::Tasks: drain list new shutdown shutdown_signal }
methods! { stead_runtime::Threads: new }
