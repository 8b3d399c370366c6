//! Public names of `stead_client` at commit `3c48d1b`.

items! { stead_client:
    ACTOR_HEADER Answer Body BodyError Client Error Key LinesOf Transport Url body_of bytes_of empty
    json_request read request streamed wire
}
methods! { stead_client::Client:
    at_address at_socket buckets call head meta new open overview put send status with_headers
}
items! { stead_client::Error: Refused Unreachable Broken NotUnderstood Invalid Source }
methods! { stead_client::Key: new }
methods! { stead_client::LinesOf: new next }
methods! { stead_client::Url: key maybe new segment with }

items! { stead_client::wire:
    AcquireLock Approve At BeginDrill BlockStatus Bucket BucketCopies BucketWrites Check CheckpointVerdict
    ChecksumText Cluster ClusterNode Collect Collected CompleteUpload Config ConfigChanged ConfigRevision
    ConsoleLink Copy CreateKey CreateToken DamagedBlock Deleted Disk DiskState Doctor Drain Drill EmptiedDisk
    EmptyDisk Explanation Fact Guide GuideBlock GuideLive GuideSpan GuideSummary GuideSymptom Head History
    Ipfs IpfsFetch IpfsImported IpfsPin IpfsPlace IpfsPublication IpfsUnpin IpfsUnpublished Key LastCheckpoint
    LastCollect LastScrub Line Listing Lock LogStatus LostSegment Machine MachineCard MachineDisk Meta Moment
    NewKey NewToken NodeAddress NodeCopies NodeFacts NodeLoss NodeMachine NodeName NodePower Object Origin
    Overview PROBLEM_JSON Page Part PartSize Place PlanCheck PlanChecked PlanColours PlanDraw PlanForecast
    PlanInventory PlanMistake PlanPicture PlanView PlanWhatIf Power PowerFailure PowerReading PowerUps Presign
    Presigned Problem Progress Proof Proven RaftStatus Rates Rebuilt RemoveAsked RenewLock Scrubbed Series
    SeriesSet SetConfig Setting SettingChange Space StartAsked StartPlan StartStep StartUpload State Status
    Step Stopped Stored TaskStatus Ticket Timeline Told Undelete Undeleted Upkeep Upload Verdict Verified
    VerifiedLog WaitingNode WakeCaller Warning Why Woken Zip
}
fields! { stead_client::wire::AcquireLock: owner request ttl_s wait_s }
fields! { stead_client::wire::Approve: code }
fields! { stead_client::wire::At: position time }
fields! { stead_client::wire::BeginDrill: what seconds forecast_only }
fields! { stead_client::wire::BlockStatus: blocks bytes disk_bytes packs }
fields! { stead_client::wire::Bucket:
    name created versioning objects bytes versions version_bytes owner public_ipfs copies writes erasure
}
fields! { stead_client::wire::BucketCopies: copies erasure }
fields! { stead_client::wire::BucketWrites: writes }
fields! { stead_client::wire::Check: name verdict message next }
fields! { stead_client::wire::CheckpointVerdict: ok position node own why }
fields! { stead_client::wire::ChecksumText: algorithm composite value }
fields! { stead_client::wire::Cluster: nodes voters leader can_lose because losses waiting }
fields! { stead_client::wire::ClusterNode:
    id name this addresses voter leader witness state behind site rack circuit switch capacity_bytes cards
    draining out copies
}
fields! { stead_client::wire::Collect: dry_run grace_secs retention_secs }
fields! { stead_client::wire::Collected:
    dry_run pruned reachable protected deleted deleted_bytes packs_removed freed_bytes unreadable
}
fields! { stead_client::wire::CompleteUpload: parts }
fields! { stead_client::wire::Config: revision document settings waiting }
fields! { stead_client::wire::ConfigChanged: revision changes }
fields! { stead_client::wire::ConfigRevision: revision document message set_by set_at position }
fields! { stead_client::wire::ConsoleLink: url expires }
fields! { stead_client::wire::Copy: source_bucket source_key source_version source_at bucket key }
fields! { stead_client::wire::CreateKey: name scope }
fields! { stead_client::wire::CreateToken: expires_s scope }
fields! { stead_client::wire::DamagedBlock: cid pack offset why }
fields! { stead_client::wire::Deleted: position marker version }
fields! { stead_client::wire::Disk: path state packs bytes free_bytes total_bytes }
items! { stead_client::wire::DiskState: InUse Leaving Away Failed }
methods! { stead_client::wire::DiskState: words }
fields! { stead_client::wire::Doctor: checks }
fields! { stead_client::wire::Drain: drain }
fields! { stead_client::wire::Drill: loss seconds leader }
fields! { stead_client::wire::EmptiedDisk: moved bytes stuck }
fields! { stead_client::wire::EmptyDisk: path }
fields! { stead_client::wire::Explanation: code title meaning next }
fields! { stead_client::wire::Fact: tenant position cid prev event version place }
fields! { stead_client::wire::Guide: about blocks live }
items! { stead_client::wire::GuideBlock: Heading Text Code List Table }
fields! { stead_client::wire::GuideLive: facts present }
items! { stead_client::wire::GuideSpan: Plain Strong Code Link }
fields! { stead_client::wire::GuideSummary: name title room summary minutes needs }
fields! { stead_client::wire::GuideSymptom: section what }
fields! { stead_client::wire::Head: position cid }
fields! { stead_client::wire::History: bucket key items next complete }
fields! { stead_client::wire::Ipfs: published pins }
fields! { stead_client::wire::IpfsFetch: cid from bucket key }
fields! { stead_client::wire::IpfsImported: roots blocks bytes objects position }
fields! { stead_client::wire::IpfsPin: bucket key cid partial at }
fields! { stead_client::wire::IpfsPlace: bucket prefix }
fields! { stead_client::wire::IpfsPublication:
    bucket prefix ipns cid sequence position since entries bytes behind
}
fields! { stead_client::wire::IpfsUnpin: bucket key cid }
fields! { stead_client::wire::IpfsUnpublished: position done }
fields! { stead_client::wire::Key: access_key name id scope created revoked }
fields! { stead_client::wire::LastCheckpoint: applied durable wal_bytes position }
fields! { stead_client::wire::LastCollect: at result }
fields! { stead_client::wire::LastScrub: at result }
fields! { stead_client::wire::Line: position cid line }
fields! { stead_client::wire::Listing: items prefixes next position }
fields! { stead_client::wire::Lock: name token owner actor ttl_s since }
fields! { stead_client::wire::LogStatus: tenant position head }
fields! { stead_client::wire::LostSegment: file why }
fields! { stead_client::wire::Machine: hostname product memory_gb cores disks cards rapl }
fields! { stead_client::wire::MachineCard: name address linked mbit_per_second }
fields! { stead_client::wire::MachineDisk: name kind size_gb model }
fields! { stead_client::wire::Meta:
    object listed actor via remote tags checksum parts source upload superseded versions
}
fields! { stead_client::wire::Moment: position time }
fields! { stead_client::wire::NewKey: access_key secret_key id }
fields! { stead_client::wire::NewToken: token expires }
fields! { stead_client::wire::NodeAddress: addresses }
fields! { stead_client::wire::NodeCopies: level missing fetched fetched_bytes remaining_secs given_up }
fields! { stead_client::wire::NodeFacts: id release uptime_s started endpoints }
fields! { stead_client::wire::NodeLoss: kind name nodes ids data_stays service_goes_on votes quorum }
fields! { stead_client::wire::NodeMachine: id name witness capacity_bytes site rack circuit switch machine }
fields! { stead_client::wire::NodeName: node }
fields! { stead_client::wire::NodePower: id name watts month_watt_hours }
fields! { stead_client::wire::Object:
    bucket key size cid etag at position version headers metadata marker latest
}
items! { stead_client::wire::Origin: Default Cluster Node Start }
fields! { stead_client::wire::Overview: node space buckets position warnings rates power }
fields! { stead_client::wire::Part: number size etag cid }
fields! { stead_client::wire::PartSize: number size }
fields! { stead_client::wire::Place: file line }
fields! { stead_client::wire::PlanCheck: inventory live }
fields! { stead_client::wire::PlanChecked: mistakes notes budget failures }
items! { stead_client::wire::PlanColours: Auto Light Dark }
fields! { stead_client::wire::PlanDraw: inventory view colours live }
fields! { stead_client::wire::PlanForecast: understood verdict goes_on why later why_later notes }
fields! { stead_client::wire::PlanInventory: inventory notes }
fields! { stead_client::wire::PlanMistake: line column message next }
fields! { stead_client::wire::PlanPicture: svg width height }
items! { stead_client::wire::PlanView: Rack Rear Power Network }
fields! { stead_client::wire::PlanWhatIf: inventory words live }
fields! { stead_client::wire::Power: at watts month_watt_hours readings ups failed breaker stops_in_seconds }
fields! { stead_client::wire::PowerFailure: source why }
fields! { stead_client::wire::PowerReading: source device watts watt_hours part_of }
fields! { stead_client::wire::PowerUps:
    source name supply why charge_percent runtime_seconds load_percent feeds_this
}
fields! { stead_client::wire::Presign: bucket key version method expires_s endpoint }
fields! { stead_client::wire::Presigned: url expires }
fields! { stead_client::wire::Problem: kind title status detail code next }
fields! { stead_client::wire::Progress: done total }
fields! { stead_client::wire::Proof: sha256 previous next_ok head place check }
fields! { stead_client::wire::Proven: position cid line text prev_ok proof }
fields! { stead_client::wire::RaftStatus: term leader voters last_log applied durable purged wal_bytes }
fields! { stead_client::wire::Rates: requests_per_s bytes_in_per_s bytes_out_per_s errors_per_s }
fields! { stead_client::wire::Rebuilt: equal events tables different }
fields! { stead_client::wire::RemoveAsked: force }
fields! { stead_client::wire::RenewLock: token }
fields! { stead_client::wire::Scrubbed: blocks bytes damaged complete segments restored lost }
methods! { stead_client::wire::Scrubbed: is_ok }
fields! { stead_client::wire::Series: name unit what points }
fields! { stead_client::wire::SeriesSet: step_s series }
fields! { stead_client::wire::SetConfig: document revision message dry_run }
fields! { stead_client::wire::Setting: name value origin shared live running }
fields! { stead_client::wire::SettingChange: name from to restart }
fields! { stead_client::wire::Space: total free used }
fields! { stead_client::wire::StartAsked: all }
fields! { stead_client::wire::StartPlan: steps by_hand waking missing }
fields! { stead_client::wire::StartStep: at_seconds circuit nodes watts limit_watts }
fields! { stead_client::wire::StartUpload: bucket key headers metadata }
fields! { stead_client::wire::State: object listed actor via }
fields! { stead_client::wire::Status:
    running node release uptime_secs endpoints data free_bytes logs buckets objects object_bytes blocks disks
    raft tasks power cluster
}
items! { stead_client::wire::Step: Progress Result Error }
fields! { stead_client::wire::Stopped: deaf asleep }
fields! { stead_client::wire::Stored: cid etag size position version }
fields! { stead_client::wire::TaskStatus: kind name count }
fields! { stead_client::wire::Ticket: ticket }
fields! { stead_client::wire::Timeline: first last kept_since }
fields! { stead_client::wire::Told: cid line }
fields! { stead_client::wire::Undelete: bucket key }
fields! { stead_client::wire::Undeleted: position version marker_removed }
fields! { stead_client::wire::Upkeep: scrub gc checkpoint sealed_segments }
fields! { stead_client::wire::Upload: bucket key upload parts }
items! { stead_client::wire::Verdict: Ok Warn Fail }
fields! { stead_client::wire::Verified: ok logs checkpoint }
fields! { stead_client::wire::VerifiedLog: tenant position head segments damage }
fields! { stead_client::wire::WaitingNode: id name code }
fields! { stead_client::wire::WakeCaller: node to }
fields! { stead_client::wire::Warning: code what next explain }
fields! { stead_client::wire::Why: subject object fact before after also }
fields! { stead_client::wire::Woken: node answers cards by }
fields! { stead_client::wire::Zip: bucket keys prefixes at }
