//! The planner behind the API: an inventory's text in, answers out.
//!
//! Owns: the way from texts and from what the cluster says of itself to `stead_plan`, and from its answers to the wire.
//! Keeps nothing, and reads no file.

use stead_module::api::{ApiError, StatusCode, wire};
use stead_module::codes;
use stead_plan::Budget;
use stead_plan::draw::{Picture, Side, Theme, network, power, racks};
use stead_plan::failures::{Forecaster, Reason, Report, WhatIf, understand};
use stead_plan::lab::{Lab, LabError, Resolved, locate};
use stead_plan::live::Live;

/// More things are for the command line: a forecast of them would keep the node busy for long.
const MOST_THINGS: usize = 600;

/// A lab that holds together, with what is to be said of the state that was laid over it.
struct Read {
    lab: Resolved,
    live: Option<Live>,
    notes: Vec<String>,
}

impl Read {
    fn of(text: &str, live: Option<Live>) -> Result<Self, Vec<LabError>> {
        let mut lab = Lab::read_or_all(text)?;
        let mut notes = Vec::new();
        if let Some(live) = &live {
            notes = live.over(&mut lab);
            notes.extend(live.notes());
        }
        let lab = lab.resolve().map_err(|mut errors| {
            locate(text, &mut errors);
            errors
        })?;
        notes.extend(live.as_ref().and_then(|live| live.drift(&lab)));
        Ok(Self { lab, live, notes })
    }

    /// The same, where one that does not hold together is an error.
    fn whole(text: &str, live: Option<Live>) -> Result<Self, ApiError> {
        let read = Self::of(text, live).map_err(|errors| {
            let first = errors.first();
            let message = first.map_or(String::new(), |error| match error.place {
                Some(place) => format!("line {}: {error}", place.line),
                None => error.to_string(),
            });
            refused(message).next(first.map_or(String::new(), |error| error.next.clone()))
        })?;
        read.bounded()
    }

    fn bounded(self) -> Result<Self, ApiError> {
        let disks: usize = self.lab.things.iter().map(|thing| thing.disks.len()).sum();
        let things = self.lab.things.len() + disks;
        match things > MOST_THINGS {
            true => Err(refused(format!(
                "the inventory has {things} items including disks; the server's limit is {MOST_THINGS}"
            ))
            .next("run `stead plan` locally, where this limit does not apply")),
            false => Ok(self),
        }
    }

    fn forecaster(&self) -> Forecaster<'_> {
        match &self.live {
            Some(live) => live.forecaster(&self.lab),
            None => Forecaster::new(&self.lab),
        }
    }
}

fn refused(message: String) -> ApiError {
    ApiError::new(StatusCode::BAD_REQUEST, codes::INVENTORY, message)
}

fn value(answer: &impl serde::Serialize) -> Result<serde_json::Value, ApiError> {
    serde_json::to_value(answer).map_err(|error| ApiError::internal(error.to_string()))
}

/// The cluster as a file to begin with.
pub(super) fn cluster(live: &Live) -> Result<wire::PlanInventory, ApiError> {
    let inventory = toml::to_string(&live.lab()).map_err(|error| ApiError::internal(error.to_string()))?;
    Ok(wire::PlanInventory { inventory, notes: live.notes() })
}

/// What a lab takes, costs and holds, and what may be lost in it; or what is wrong with its inventory.
pub(super) fn check(text: &str, live: Option<Live>) -> Result<wire::PlanChecked, ApiError> {
    let read = match Read::of(text, live) {
        Ok(read) => read.bounded()?,
        Err(errors) => {
            let mistake = |error: &LabError| wire::PlanMistake {
                line: error.place.map(|place| place.line),
                column: error.place.map(|place| place.column),
                message: error.to_string(),
                next: error.next.clone(),
            };
            return Ok(wire::PlanChecked {
                mistakes: errors.iter().map(mistake).collect(),
                ..wire::PlanChecked::default()
            });
        }
    };
    let report = Report::of(&read.forecaster(), false);
    Ok(wire::PlanChecked {
        mistakes: Vec::new(),
        budget: Some(value(&Budget::of(&read.lab))?),
        failures: Some(value(&report)?),
        notes: read.notes,
    })
}

/// What a few failures do.
pub(super) fn what_if(asked: &wire::PlanWhatIf, live: Option<Live>) -> Result<wire::PlanForecast, ApiError> {
    let read = Read::whole(&asked.inventory, live)?;
    let understood = understand(&read.lab, &asked.words).map_err(|error| {
        let next = format!("{} For example: {}.", error.next, error.understood.join("; "));
        refused(error.message).next(next)
    })?;
    let answer = WhatIf::of(&read.forecaster(), &understood);
    let worst = answer.outcome.worst();
    let texts = |chain: &[Reason]| chain.iter().map(|reason| reason.text.clone()).collect();
    let later = answer.outcome.beyond.as_ref();
    Ok(wire::PlanForecast {
        understood: answer.understood,
        verdict: answer.outcome.verdict.to_string(),
        goes_on: worst.goes_on(),
        why: texts(&answer.outcome.chain),
        later: later.map(|beyond| beyond.verdict.to_string()),
        why_later: later.map_or(Vec::new(), |beyond| texts(&beyond.chain)),
        notes: answer.notes.into_iter().chain(read.notes).collect(),
    })
}

/// A picture.
pub(super) fn draw(asked: &wire::PlanDraw, live: Option<Live>) -> Result<wire::PlanPicture, ApiError> {
    let lab = Read::whole(&asked.inventory, live)?.lab;
    let theme = match asked.colours {
        wire::PlanColours::Auto => Theme::Auto,
        wire::PlanColours::Light => Theme::Light,
        wire::PlanColours::Dark => Theme::Dark,
    };
    let Picture { svg, width, height, .. } = match asked.view {
        wire::PlanView::Rack => racks(&lab, Side::Front, theme),
        wire::PlanView::Rear => racks(&lab, Side::Rear, theme),
        wire::PlanView::Power => power(&lab, &Budget::of(&lab), theme),
        wire::PlanView::Network => network(&lab, theme),
    };
    Ok(wire::PlanPicture { svg, width, height })
}
