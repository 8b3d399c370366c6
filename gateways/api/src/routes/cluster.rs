//! Nodes beside each other, and labs that are planned.

use crate::openapi::{Endpoint, delete, get, post, put};
use crate::{clock, cluster, plan, wire};

pub(super) fn nodes() -> Vec<Endpoint> {
    vec![
        get(
            "/api/v1/cluster",
            "cluster",
            "The nodes, who votes and leads, what may be lost, who waits to be let in",
            cluster::show,
        )
        .json::<wire::Cluster>(),
        post(
            "/api/v1/cluster/ticket",
            "cluster",
            "Makes a ticket for a node that is to join",
            cluster::ticket,
        )
        .created::<wire::Ticket>(),
        post(
            "/api/v1/cluster/approve",
            "cluster",
            "Lets the node in that shows a code",
            cluster::approve,
        )
        .takes::<wire::Approve>()
        .json::<wire::NodeName>(),
        post(
            "/api/v1/cluster/stop",
            "cluster",
            "Stops every node, whoever leads after the others",
            cluster::stop,
        )
        .json::<wire::Stopped>(),
        get(
            "/api/v1/cluster/start",
            "cluster",
            "In which order nodes are woken, so that breakers bear it",
            cluster::start_plan,
        )
        .query::<wire::StartAsked>()
        .json::<wire::StartPlan>(),
        post(
            "/api/v1/cluster/start",
            "cluster",
            "Begins to wake the nodes that are away, in that order",
            cluster::start,
        )
        .json::<wire::StartPlan>(),
        get(
            "/api/v1/cluster/machines",
            "cluster",
            "Every node, where it is, and what its machine says of itself",
            cluster::machines,
        )
        .json::<Vec<wire::NodeMachine>>(),
        get(
            "/api/v1/cluster/power",
            "cluster",
            "What each node that measures power has measured last",
            cluster::drawn,
        )
        .json::<Vec<wire::NodePower>>(),
        post(
            "/api/v1/cluster/nodes/{node}/wake",
            "cluster",
            "Has every node that answers wake another, by magic packets",
            cluster::wake,
        )
        .json::<wire::Woken>(),
        get(
            "/api/v1/clock",
            "cluster",
            "System time, cluster time and retention time",
            clock::show,
        )
        .json::<wire::ClockStatus>(),
        post(
            "/api/v1/clock/confirm",
            "cluster",
            "Confirms the node's system clock",
            clock::confirm,
        )
        .takes::<wire::ConfirmClock>()
        .json::<wire::ClockStatus>(),
        post(
            "/api/v1/cluster/drill",
            "cluster",
            "Cuts off what may fail, for a while, where everything is forecast to go on",
            cluster::begin_drill,
        )
        .takes::<wire::BeginDrill>()
        .json::<wire::Drill>(),
        delete(
            "/api/v1/cluster/drill",
            "cluster",
            "Ends every drill",
            cluster::end_drill,
        )
        .json::<wire::Stopped>(),
        put(
            "/api/v1/cluster/nodes/{node}/drain",
            "cluster",
            "Has a node give up its copies and its vote, or take them again",
            cluster::drain,
        )
        .takes::<wire::Drain>()
        .nothing(204),
        put(
            "/api/v1/cluster/nodes/{node}/address",
            "cluster",
            "Looks for a member where it is said to be now",
            cluster::address,
        )
        .takes::<wire::NodeAddress>()
        .nothing(204),
        delete(
            "/api/v1/cluster/nodes/{node}",
            "cluster",
            "Makes a node no member any more, unless it holds what no other node holds",
            cluster::remove,
        )
        .query::<wire::RemoveAsked>()
        .nothing(204),
    ]
}

pub(super) fn planning() -> Vec<Endpoint> {
    vec![
        get(
            "/api/v1/plan/cluster",
            "plan",
            "The running cluster as an inventory to plan with",
            plan::cluster,
        )
        .json::<wire::PlanInventory>(),
        post(
            "/api/v1/plan/check",
            "plan",
            "What a lab takes, costs and holds, and what may be lost in it",
            plan::check,
        )
        .takes::<wire::PlanCheck>()
        .json::<wire::PlanChecked>(),
        post(
            "/api/v1/plan/what-if",
            "plan",
            "What a few failures do to a lab, asked in words",
            plan::what_if,
        )
        .takes::<wire::PlanWhatIf>()
        .json::<wire::PlanForecast>(),
        post(
            "/api/v1/plan/draw",
            "plan",
            "Racks, power or network of a lab as SVG",
            plan::draw,
        )
        .takes::<wire::PlanDraw>()
        .json::<wire::PlanPicture>(),
    ]
}
