//! The budget as a report to read.

use super::{Budget, CircuitBudget, Hint, Usable, Verdict};
use std::fmt::{self, Display, Formatter};

impl Display for Verdict {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.pad(word(*self))
    }
}

fn word(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Within => "within",
        Verdict::Unknown => "limit unknown",
        Verdict::MayBeOver => "MAY BE OVER",
        Verdict::Over => "OVER",
    }
}

fn limit(limit: Option<f64>) -> String {
    limit.map_or("?".to_owned(), |limit| format!("{limit:.0} W"))
}

impl Display for Budget {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let name = if self.name.is_empty() { "The lab" } else { &self.name };
        match self.verdict {
            Verdict::Within => writeln!(f, "{name}: within its limits")?,
            Verdict::Unknown => writeln!(f, "{name}: no known limit is exceeded")?,
            Verdict::MayBeOver => writeln!(f, "{name}: MAY EXCEED its limits")?,
            Verdict::Over => writeln!(f, "{name}: NOT within its limits")?,
        }
        self.problems.iter().try_for_each(|problem| wrapped(f, problem))?;
        self.limits(f)?;
        self.together(f)?;
        self.room(f)?;
        self.each(f)?;
        for (at, hint) in self.hints.iter().enumerate() {
            if at == 0 {
                writeln!(f, "\nPossible power savings (excluding disks; performance is not compared)")?;
            }
            saving(f, hint, &self.currency)?;
        }
        for (at, note) in self.notes.iter().enumerate() {
            if at == 0 {
                writeln!(f, "\nAssumptions and missing data")?;
            }
            wrapped(f, note)?;
        }
        Ok(())
    }
}

impl Budget {
    fn limits(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for circuit in &self.circuits {
            breaker(f, circuit)?;
        }
        for ups in &self.upses {
            writeln!(f, "\nUPS {}", ups.name)?;
            let (load, of) = (ups.load_w, limit(ups.limit_w));
            writeln!(f, "  load                 {load:.1} W of {of}: {}", word(ups.verdict))?;
            writeln!(f, "  cold start           {:.1} W", ups.cold_start_w)?;
            if let (Some(idle), Some(hard)) = (ups.runtime_idle_minutes, ups.runtime_stress_minutes) {
                writeln!(f, "  runtime              {idle:.0} min idle, {hard:.0} min at full load")?;
            }
            let next = "Move a device to a wall outlet, or use a larger UPS.";
            advice(f, ups.verdict.is_bad(), next)?;
        }
        for pdu in &self.pdus {
            let (load, of) = (pdu.load_w, limit(pdu.limit_w));
            writeln!(f, "\nPower strip {}", pdu.name)?;
            writeln!(f, "  load                 {load:.1} W of {of}: {}", word(pdu.verdict))?;
            let next = "Move a device to another strip or outlet.";
            advice(f, pdu.verdict.is_bad(), next)?;
        }
        for switch in &self.poe {
            let (load, of) = (switch.poe_w, limit(switch.limit_w));
            writeln!(f, "\nPower over Ethernet from {}", switch.name)?;
            writeln!(f, "  load                 {load:.1} W of {of}: {}", word(switch.verdict))?;
            writeln!(f, "  cold start           {:.1} W", switch.cold_start_w)?;
            let next = "Power a device from an outlet, or use a switch with a larger PoE budget.";
            advice(f, switch.verdict.is_bad(), next)?;
        }
        Ok(())
    }

    fn together(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let all = &self.totals;
        let money = &self.currency;
        writeln!(f, "\nTotals at the wall")?;
        writeln!(f, "  idle, full load      {:.1} W, {:.1} W", all.idle_w, all.stress_w)?;
        writeln!(f, "  heat                 {:.0} BTU/h", all.heat_btu_per_hour)?;
        writeln!(f, "  energy               {:.1} kWh per month", all.energy_kwh_per_month)?;
        if let Some(cost) = all.cost_per_month {
            writeln!(f, "  energy cost          {cost:.2} {money} per month")?;
        }
        match (all.noise_dba, all.noise_unknown) {
            (Some(noise), 0) => writeln!(f, "  noise                {noise:.0} dB(A) at 1 m")?,
            (Some(noise), unknown) if noise.low >= 1.0 => writeln!(
                f,
                "  noise                at least {:.0} dB(A) at 1 m; {unknown} unknown",
                noise.low
            )?,
            // What makes no sound says nothing of the others.
            _ => {}
        }
        match all.price_unknown.len() {
            0 => writeln!(f, "  price                {}", self.price(all.price_at_least)),
            _ if all.price_at_least == 0.0 => writeln!(f, "  price                unknown"),
            many => writeln!(f, "  price                {}; {many} unknown", self.price(all.price_at_least)),
        }
    }

    /// A price, as far as prices are known.
    fn price(&self, price: f64) -> String {
        match (self.totals.price_unknown.is_empty(), price > 0.0) {
            (true, _) => format!("{price:.2} {}", self.currency),
            (false, true) => format!("at least {price:.2} {}", self.currency),
            (false, false) => "an unknown price".to_owned(),
        }
    }

    fn room(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for usable in self.usable.iter().filter(|usable| usable.raw_tb > 0.0) {
            self.space(f, usable)?;
        }
        let per = &self.per;
        let (memory, core) = (per.price_per_memory_gb_at_least, per.price_per_core_at_least);
        if let (Some(amount), Some(watts), Some(price)) = (per.memory_gb, per.w_per_memory_gb, memory) {
            let price = self.price(price);
            writeln!(f, "\n{amount:.0} GB of memory: {watts:.2} W and {price} per GB")?;
        }
        if let (Some(amount), Some(watts), Some(price)) = (per.cores, per.w_per_core, core) {
            let price = self.price(price);
            writeln!(f, "{amount} cores: {watts:.2} W and {price} per core")?;
        }
        Ok(())
    }

    fn space(&self, f: &mut Formatter<'_>, it: &Usable) -> fmt::Result {
        let fewer = match it.stored < it.redundancy.stored() {
            true => format!(" ({} for now)", it.stored),
            false => String::new(),
        };
        writeln!(f, "\nCapacity for {}, redundancy {}{fewer}", it.name, it.redundancy)?;
        writeln!(f, "  usable               {:.2} TB of {:.2} TB raw", it.usable_tb, it.raw_tb)?;
        if let (Some(watts), Some(price)) = (it.w_per_usable_tb, it.price_per_usable_tb_at_least) {
            writeln!(f, "  per usable TB        {watts:.1} W and {}", self.price(price))?;
        }
        match it.fits {
            Some(true) => writeln!(f, "  dataset              fits")?,
            Some(false) => writeln!(f, "  dataset              DOES NOT FIT")?,
            None => {}
        }
        let next = "Add disks, or reduce the redundancy.";
        advice(f, it.fits == Some(false), next)
    }

    fn each(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.devices.is_empty() {
            return Ok(());
        }
        let width = self.devices.iter().map(|device| device.name.chars().count()).max().unwrap_or(0);
        writeln!(f, "\nPower per device: idle, full load, startup")?;
        for device in &self.devices {
            let known = if device.known { "" } else { "  (estimated)" };
            let pad = width.saturating_sub(device.name.chars().count());
            writeln!(
                f,
                "  {}{:pad$}  {:.1} W, {:.1} W, {:.1} W{known}",
                device.name, "", device.idle_w, device.stress_w, device.start_w
            )?;
        }
        Ok(())
    }
}

/// What to do about a limit that is passed, or may be.
fn advice(f: &mut Formatter<'_>, is_bad: bool, next: &str) -> fmt::Result {
    match is_bad {
        true => writeln!(f, "  ! {next}"),
        false => Ok(()),
    }
}

/// A point of a list, in lines that a terminal has room for.
fn wrapped(f: &mut Formatter<'_>, text: &str) -> fmt::Result {
    const WIDTH: usize = 96;
    let mut line = String::from("  -");
    for word in text.split_whitespace() {
        if line.chars().count() + 1 + word.chars().count() > WIDTH && line.trim().len() > 1 {
            writeln!(f, "{line}")?;
            line = "   ".to_owned();
        }
        line.push(' ');
        line.push_str(word);
    }
    writeln!(f, "{line}")
}

fn breaker(f: &mut Formatter<'_>, it: &CircuitBudget) -> fmt::Result {
    writeln!(f, "\nCircuit {}: {} V, {} A: {}", it.name, it.volts, it.amps, word(it.verdict))?;
    writeln!(
        f,
        "  continuous load      {:.1} W of {:.0} W ({:.1} %)",
        it.continuous_w, it.limit_w, it.share_percent
    )?;
    writeln!(f, "  simultaneous start   {:.1} W of {:.0} W", it.cold_start_w, it.breaker_w)?;
    writeln!(f, "  staggered start      {:.1} W of {:.0} W", it.staggered_start_w, it.breaker_w)?;
    for step in &it.steps {
        let names: Vec<&str> = step.devices.iter().map(String::as_str).collect();
        let names = super::listed(&names);
        writeln!(f, "    after {:>3} s        {names}: {:.1} W", step.after_seconds, step.peak_w)?;
    }
    if it.inrush.supplies > 0 {
        let inrush = &it.inrush;
        let supplies = if inrush.supplies == 1 { "supply" } else { "supplies" };
        writeln!(
            f,
            "  inrush               {:.0} A ({} {supplies}); a fast breaker may trip at {:.0} A",
            inrush.inrush_a, inrush.supplies, inrush.instant_trip_a
        )?;
    }
    it.findings.iter().try_for_each(|finding| writeln!(f, "  ! {finding}"))
}

fn saving(f: &mut Formatter<'_>, hint: &Hint, money: &str) -> fmt::Result {
    let Hint { name, idle_w, instead, instead_idle_w, instead_price, saved_kwh_per_month, payback_months } =
        hint;
    write!(
        f,
        "  {name} idles at {idle_w:.1} W; {instead} at {instead_idle_w:.1} W saves {saved_kwh_per_month:.1} \
         kWh per month"
    )?;
    match payback_months {
        Some(months) => writeln!(f, "; {instead_price:.0} {money}, payback in {months:.0} months"),
        None => writeln!(f, " for {instead_price:.0} {money}"),
    }
}
