//! `plan apply`: the cluster goes by the inventory's sites, racks, breakers and switches when it spreads copies.
//!
//! Promises: says of each machine whether the cluster has it so already; changes nothing else that nodes share.

use super::{resolved, wrong};
use crate::args::{Global, PlanApply};
use crate::client::{Client, Needs, Url, find};
use crate::codes;
use crate::commands::config;
use crate::failure::{self, Failure};
use crate::output::{self, Align, Table};
use serde::Serialize;
use stead_client::wire;
use stead_node::settings::Placed;
use stead_plan::ClusterMap;
use toml_edit::{ArrayOfTables, DocumentMut, Item};

/// How the cluster had a machine before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Before {
    AsHere,
    Otherwise,
    NoMember,
}

#[derive(Serialize)]
struct Row {
    #[serde(flatten)]
    place: Placed,
    before: Before,
}

pub(super) async fn run(global: &Global, args: &PlanApply) -> Result<u8, Failure> {
    let lab = resolved(global, &args.file)?;
    let places = places(lab.cluster_map());
    if places.is_empty() {
        let why = format!("{} lists no cluster members", args.file.display());
        return Err(wrong(why));
    }
    let client = find(global, Needs::Node).await?;
    let cluster: wire::Cluster = client.get(Url::new("/api/v1/cluster")).await?;
    let is_twice = |node: &&wire::ClusterNode| {
        let alike = cluster.nodes.iter().filter(|other| other.name == node.name);
        alike.count() > 1
    };
    if let Some(node) = cluster.nodes.iter().find(is_twice) {
        let why = format!("more than one node is named {}", node.name);
        return Err(
            Failure::new(codes::CLUSTER, why).next("Give each node a unique name: stead up --name NAME")
        );
    }
    let changed = share_places(&client, &places, args.dry_run).await?;
    let row = |place: Placed| Row { before: before(&place, &cluster.nodes), place };
    let rows: Vec<Row> = places.into_iter().map(row).collect();
    if global.json {
        output::json(&serde_json::json!({ "revision": changed.revision, "places": rows }));
        return Ok(failure::OK);
    }
    table(&rows).print();
    for node in &cluster.nodes {
        if !rows.iter().any(|row| row.place.node == node.name) {
            output::notice(format_args!(
                "{} is a cluster member but is not in the file: its own stead.toml applies",
                node.name
            ));
        }
    }
    match (args.dry_run, changed.changes.is_empty()) {
        (true, _) => output::line("nothing was changed (--dry-run)"),
        (false, true) => output::line("already applied"),
        (false, false) => output::line(format_args!(
            "placement updated: revision {} of the shared settings",
            changed.revision
        )),
    }
    Ok(failure::OK)
}

/// Replaces the `[[place]]` tables of the shared settings, and keeps the rest of the document.
async fn share_places(
    client: &Client,
    places: &[Placed],
    dry_run: bool,
) -> Result<wire::ConfigChanged, Failure> {
    let (current, mut document) = config::editable(client).await?;
    set_places(&mut document, places);
    let mut request = config::wanted(&current, document.to_string(), "places of an inventory");
    request.dry_run = dry_run;
    config::share(client, &request).await
}

fn set_places(document: &mut DocumentMut, places: &[Placed]) {
    let mut tables = ArrayOfTables::new();
    for place in places {
        let mut table = toml_edit::Table::new();
        table.insert("node", Item::Value(place.node.as_str().into()));
        for (field, name) in place.said() {
            if let Some(name) = name {
                table.insert(field, Item::Value(name.into()));
            }
        }
        tables.push(table);
    }
    document.insert("place", Item::ArrayOfTables(tables));
}

fn places(map: ClusterMap) -> Vec<Placed> {
    let place = |node: stead_plan::Node| Placed {
        node: node.id.0,
        site: node.domains.site,
        rack: node.domains.rack,
        circuit: node.domains.circuit,
        switch: node.domains.switch,
    };
    map.nodes.into_iter().map(place).collect()
}

fn before(place: &Placed, members: &[wire::ClusterNode]) -> Before {
    let known = members.iter().find(|member| member.name == place.node);
    let as_here = |member: &wire::ClusterNode| {
        let has = [&member.site, &member.rack, &member.circuit, &member.switch];
        has == [&place.site, &place.rack, &place.circuit, &place.switch]
    };
    match known.map(as_here) {
        Some(true) => Before::AsHere,
        Some(false) => Before::Otherwise,
        None => Before::NoMember,
    }
}

fn table(rows: &[Row]) -> Table {
    let mut table = Table::new(&[
        ("NODE", Align::Left),
        ("SITE", Align::Left),
        ("RACK", Align::Left),
        ("CIRCUIT", Align::Left),
        ("SWITCH", Align::Left),
        ("BEFORE", Align::Left),
    ]);
    for Row { place, before } in rows {
        let said = place.said().map(|(_, name)| name.unwrap_or("-").to_owned());
        let before = match before {
            Before::AsHere => "same",
            Before::Otherwise => "different",
            Before::NoMember => "not a member",
        };
        let cells = std::iter::once(place.node.clone()).chain(said);
        table.row(cells.chain([before.to_owned()]));
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_node::settings::Settings;
    use stead_plan::lab::Lab;
    use stead_resources::unset_setting;

    #[test]
    fn each_member_is_placed_where_the_file_has_it() {
        let file = "[[site]]\nname = \"home\"\n[[circuit]]\nname = \"left\"\nvolts = 230\namps = 16\n[[circuit]]\nname = \
                    \"right\"\nvolts = 230\namps = 16\n[[outlet]]\nname = \"l\"\ncircuit = \"left\"\n[[outlet]]\nname = \
                    \"r\"\ncircuit = \"right\"\n[[node]]\nname = \"a\"\npower = [\"l\", \"r\"]\n[[node]]\nname = \
                    \"desk\"\nrole = \"other\"\npower = [\"l\"]\n[[node]]\nname = \"b\"\npower = [\"r\"]\n";
        let places = places(Lab::read(file).unwrap().resolve().unwrap().cluster_map());
        let said: Vec<_> = places
            .iter()
            .map(|place| (place.node.as_str(), place.site.as_deref(), place.circuit.as_deref()))
            .collect();
        let wanted = [("a", Some("home"), Some("left + right")), ("b", Some("home"), Some("right"))];
        assert_eq!(said, wanted);
        let member = wire::ClusterNode {
            name: "b".into(),
            site: Some("home".into()),
            circuit: Some("right".into()),
            ..wire::ClusterNode::default()
        };
        let members = [member];
        let before: Vec<_> = places.iter().map(|place| before(place, &members)).collect();
        assert_eq!(before, [Before::NoMember, Before::AsHere]);
    }

    #[test]
    fn replacing_places_keeps_other_settings() {
        let place_of = |node: &str, circuit: Option<&str>| Placed {
            node: node.into(),
            circuit: circuit.map(str::to_owned),
            ..Placed::default()
        };
        let before = "# a week\n[gc]\nretention_days = 7\n\n[[place]]\nnode = \"old\"\n\n[copies]\nevery_seconds = 9\n";
        let mut document: DocumentMut = before.parse().unwrap();
        let places = [place_of("attic", Some("the \"hall\"")), place_of("shed", None)];
        set_places(&mut document, &places);
        let text = document.to_string();
        assert!(text.starts_with("# a week\n[gc]\nretention_days = 7\n"), "{text}");
        let settings = Settings::parse(&text).unwrap();
        assert_eq!((settings.copies.every_seconds, settings.places.place.as_slice()), (9, &places[..]));
        // Repeating the change must not create a new revision.
        let mut again: DocumentMut = text.parse().unwrap();
        set_places(&mut again, &places);
        assert_eq!(again.to_string(), text);
        assert!(
            !unset_setting(&mut again, "gc")
                && unset_setting(&mut again, "place")
                && !unset_setting(&mut again, "place")
        );
        assert!(Settings::parse(&again.to_string()).unwrap().places.place.is_empty());
    }
}
