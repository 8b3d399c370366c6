//! Between Raft's own types and what travels: numbers, lists and bytes.

use crate::mesh::{AppendEntries, AppendReply, VoteReply, WireEntry, WireId, WireVote, WireVoteRequest};
use crate::types::{Entry, LogId, TypeConfig, Vote, id_in, id_out};
use crate::wal;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, VoteRequest, VoteResponse};
use std::io;

/// The entry that made a membership; zeros before there is one.
pub(crate) fn membership_entry(id: Option<&LogId>) -> WireId {
    id.map_or((0, 0), id_out)
}

pub(crate) fn vote_out(vote: &Vote) -> WireVote {
    (vote.leader_id.term, vote.leader_id.voted_for, vote.committed)
}

pub(crate) fn vote_in((term, node, committed): WireVote) -> Vote {
    if committed { Vote::new_committed(term, node) } else { Vote::new(term, node) }
}

pub(crate) fn append_out(request: &AppendEntriesRequest<TypeConfig>) -> io::Result<AppendEntries> {
    let entries = request.entries.iter().map(|entry| {
        let (kind, body) = wal::entry_to_wire(entry)?;
        Ok(WireEntry { id: id_out(&entry.log_id), kind, body })
    });
    Ok(AppendEntries {
        vote: vote_out(&request.vote),
        prev: request.prev_log_id.as_ref().map(id_out),
        entries: entries.collect::<io::Result<_>>()?,
        commit: request.leader_commit.as_ref().map(id_out),
    })
}

pub(crate) fn append_in(append: AppendEntries) -> io::Result<AppendEntriesRequest<TypeConfig>> {
    let entries = append.entries.into_iter().map(|entry| -> io::Result<Entry> {
        wal::entry_from_wire(entry.id, entry.kind, entry.body).map_err(io::Error::other)
    });
    Ok(AppendEntriesRequest {
        vote: vote_in(append.vote),
        prev_log_id: append.prev.map(id_in),
        entries: entries.collect::<io::Result<_>>()?,
        leader_commit: append.commit.map(id_in),
    })
}

pub(crate) fn appended_out(answer: &AppendEntriesResponse<TypeConfig>) -> AppendReply {
    match answer {
        AppendEntriesResponse::Success => AppendReply::Success,
        AppendEntriesResponse::PartialSuccess(id) => AppendReply::Partial(id.as_ref().map(id_out)),
        AppendEntriesResponse::Conflict => AppendReply::Conflict,
        AppendEntriesResponse::HigherVote(vote) => AppendReply::HigherVote(vote_out(vote)),
    }
}

pub(crate) fn appended_in(answer: AppendReply) -> AppendEntriesResponse<TypeConfig> {
    match answer {
        AppendReply::Success => AppendEntriesResponse::Success,
        AppendReply::Partial(id) => AppendEntriesResponse::PartialSuccess(id.map(id_in)),
        AppendReply::Conflict => AppendEntriesResponse::Conflict,
        AppendReply::HigherVote(vote) => AppendEntriesResponse::HigherVote(vote_in(vote)),
    }
}

pub(crate) fn vote_request_out(request: &VoteRequest<TypeConfig>, pre: bool) -> WireVoteRequest {
    WireVoteRequest {
        vote: vote_out(&request.vote),
        last: request.last_log_id.as_ref().map(id_out),
        transfer: request.leadership_transfer,
        pre,
    }
}

pub(crate) fn vote_request(request: &WireVoteRequest) -> VoteRequest<TypeConfig> {
    VoteRequest {
        vote: vote_in(request.vote),
        last_log_id: request.last.map(id_in),
        leadership_transfer: request.transfer,
    }
}

pub(crate) fn voted_out(answer: &VoteResponse<TypeConfig>) -> VoteReply {
    VoteReply {
        vote: vote_out(&answer.vote),
        granted: answer.vote_granted,
        last: answer.last_log_id.as_ref().map(id_out),
    }
}

pub(crate) fn voted_in(answer: VoteReply) -> VoteResponse<TypeConfig> {
    VoteResponse::new(vote_in(answer.vote), answer.last.map(id_in), answer.granted)
}
