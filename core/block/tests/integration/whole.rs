//! Which files can be read without any other node.
#![allow(clippy::unwrap_used)] // a panic is how a test fails, in its helpers too

use crate::common::{Dirs, block, put};
use stead_block::stripe::{Scheme, Stripe, list};
use stead_block::unixfs::{BuiltFile, DagBuilder};
use stead_block::{Block, BlockStore};
use stead_event::Cid;

const LEAF: usize = 3000;

/// A file of these leaves: its root and its inner nodes.
fn file(leaves: &[Block]) -> (Cid, Vec<Block>) {
    let mut dag = DagBuilder::new();
    for leaf in leaves {
        assert!(dag.push(leaf.cid, leaf.bytes.len() as u64).is_empty());
    }
    let BuiltFile { root, blocks, .. } = dag.finish();
    (root, blocks)
}

fn lose(store: &BlockStore, block: &Block) {
    store.evict(&[block.cid]).unwrap().settle().unwrap();
}

#[test]
fn a_file_is_whole_with_every_leaf_and_every_node() {
    let dirs = Dirs::new(1 << 30);
    let store = dirs.open();
    let leaves = [block(1, LEAF), block(2, LEAF), block(3, 10)];
    let (root, nodes) = file(&leaves);
    let size = 2 * LEAF as u64 + 10;
    put(&store, &leaves);
    assert!(!store.has_file(root, size, None).unwrap(), "nobody knows its leaves");
    put(&store, &nodes);
    assert!(store.has_file(root, size, None).unwrap());
    lose(&store, &leaves[1]);
    assert!(!store.has_local(&leaves[1].cid).unwrap());
    assert!(!store.has_file(root, size, None).unwrap());

    // One leaf is its own root; an empty file needs nothing.
    assert!(store.has_file(leaves[0].cid, LEAF as u64, None).unwrap());
    assert!(!store.has_file(leaves[1].cid, LEAF as u64, None).unwrap());
    assert!(store.has_file(block(4, 0).cid, 0, None).unwrap());
}

#[test]
fn leaves_that_enough_pieces_of_a_stripe_give_back_are_not_missed() {
    let dirs = Dirs::new(1 << 30);
    let store = dirs.open();
    let scheme = Scheme::new(2, 1).unwrap();
    // The last leaf is alone, and so in no stripe.
    let leaves = [block(1, LEAF), block(2, LEAF), block(3, LEAF)];
    let (root, nodes) = file(&leaves);
    let (stripe, parity) = Stripe::encode(scheme, &leaves[..2]).unwrap();
    let described = stripe.block().unwrap();
    let listed = list(scheme, vec![described.cid]).unwrap();
    let stripes = Some(listed.last().unwrap().cid);
    let size = 3 * LEAF as u64;
    put(&store, &leaves);
    put(&store, &parity);
    put(&store, &[nodes, vec![described], listed].concat());
    let whole = |stripes| store.has_file(root, size, stripes).unwrap();
    assert!(whole(stripes));
    lose(&store, &leaves[0]);
    assert!(whole(stripes), "the other two pieces are here");
    assert!(!whole(None));
    lose(&store, &parity[0]);
    assert!(!whole(stripes), "one piece of two that are needed");
    put(&store, &leaves[..1]);
    assert!(whole(stripes));
    lose(&store, &leaves[2]);
    assert!(!whole(stripes), "no stripe has it");
}
