//! Public names of `stead_guide` at commit `3c48d1b`.

items! { stead_guide:
    Found FrontError Guide Kind Method OUTAGE ROOMS Recommendation Showcase Symptom all blocks find live
    nearest recommendations render search showcase silent with_present_first
}
fields! { stead_guide::Found: guide lines hits }
items! { stead_guide::FrontError: Fence Line Key Missing Value }
fields! { stead_guide::Guide: about nodes markdown page }
items! { stead_guide::Kind: Machine Disk Network Power Program }
items! { stead_guide::Method: Metered Vendor Community Tested }
fields! { stead_guide::Recommendation: name kind what_for why idle_w busy_w price_usd year method source }
fields! { stead_guide::Showcase: format name at release optimised note machine hashing disk network power }
methods! { stead_guide::Showcase: figures read write }
items! { stead_guide::Symptom: Silent NoLeader Power Full Damaged Away Owed Breaker Clock Other }
methods! { stead_guide::Symptom: ALL of_code section }

items! { stead_guide::showcase:
    Compared Disk FORMAT Figure Hashing Machine Network Power Showcase ShowcaseError compare
}
fields! { stead_guide::showcase::Compared: what own other times may_be_chance }
fields! { stead_guide::showcase::Disk:
    file_system bytes write_mb_per_s read_mb_per_s read_from_cache appends_per_s
}
fields! { stead_guide::showcase::Figure: median least most runs }
methods! { stead_guide::showcase::Figure: of }
fields! { stead_guide::showcase::Hashing: one_thread_mb_per_s all_threads_mb_per_s }
fields! { stead_guide::showcase::Machine: model cpu arch cores threads memory_gb kernel disks }
fields! { stead_guide::showcase::Network: loopback_mb_per_s peer_round_trip_ms }
fields! { stead_guide::showcase::Power: source idle_w busy_w }
items! { stead_guide::showcase::ShowcaseError: Toml Format Figure }
