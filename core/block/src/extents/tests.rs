//! Seeded tests of building, reading and flattening extent trees, and of their decoder.

use super::*;
use crate::Block;
use crate::unixfs::DagBuilder;
use std::collections::HashMap;
use stead_runtime::Rng;

type Blocks = HashMap<Cid, Bytes>;

fn read(blocks: &Blocks, cid: &Cid) -> Result<Bytes, BlockError> {
    blocks.get(cid).cloned().ok_or(BlockError::NotFound(*cid))
}

/// Random slices and holes, and the bytes that they stand for.
fn random_file(rng: &Rng, blocks: &mut Blocks) -> (Vec<Extent>, Vec<u8>) {
    let (mut extents, mut content) = (Vec::new(), Vec::new());
    for _ in 0..=rng.below(150) {
        let (start, bits) = (content.len() as u64, rng.below(20));
        let len = 1 + rng.below(1 << bits);
        if rng.below(4) == 0 {
            extents.push(Extent::hole(start..start + len));
            content.resize((start + len) as usize, 0);
            continue;
        }
        let mut bytes = vec![0; len as usize + 7];
        rng.fill(&mut bytes);
        content.extend_from_slice(&bytes[7..]);
        let block = Block::raw(bytes.into());
        let mut extent = Extent::block(0, &block.cid, len + 7).unwrap().clip(&(7..len + 7));
        extent.start = start;
        extents.push(extent);
        blocks.insert(block.cid, block.bytes);
    }
    (extents, content)
}

#[test]
fn a_tree_has_the_bytes_of_its_extents_and_flattens_to_their_unixfs_root() {
    for seed in 0..8 {
        let (rng, mut blocks) = (Rng::seeded(seed), Blocks::new());
        let (extents, content) = random_file(&rng, &mut blocks);
        let ((root, nodes), size) = (build(extents).unwrap(), content.len() as u64);
        blocks.extend(nodes.into_iter().map(|node| (node.cid, node.bytes)));
        let start = rng.below(size);
        let (range, mut found) = (start..start + 1 + rng.below(size - start), Vec::new());
        for extent in Extents::new(|cid: &Cid| read(&blocks, cid), root, size, range.clone()) {
            let extent = extent.unwrap();
            match extent.slice() {
                Some(slice) => found.extend_from_slice(&extent.bytes(&blocks[&slice.cid()]).unwrap()),
                None => found.resize(found.len() + extent.len as usize, 0),
            }
        }
        assert!(found == content[range.start as usize..range.end as usize]);

        let tree = vec![Extent::tree(&root, size).unwrap()];
        let window = start - start % LEAF_BYTES as u64;
        let window = window..window + LEAF_BYTES as u64;
        let opened = expand(|cid: &Cid| read(&blocks, cid), tree, window).unwrap();
        assert_eq!(build(opened).unwrap().0, root);

        let mut unixfs = DagBuilder::new();
        for leaf in content.chunks(LEAF_BYTES) {
            unixfs.push(cids::raw(leaf), leaf.len() as u64);
        }
        let flat = flatten(|cid: &Cid| read(&blocks, cid), root, size, |_| Ok::<_, BlockError>(()));
        assert_eq!(flat.unwrap().cid, unixfs.finish().root);
    }
}

#[test]
fn a_mutated_node_is_refused_or_covers_its_range() {
    let rng = Rng::seeded(1);
    let data = Extent::block(10, &cids::raw(b"a"), 5000).unwrap();
    let mut subtree = Extent::tree(&cids::dag_cbor(b"b"), 90).unwrap();
    subtree.start = 5010;
    let entries = [Extent::hole(0..10), data.with_key(Some(([7; 16], 3))), subtree];
    let valid = node::encode(&entries);
    let parent = Extent::tree(&valid.cid, 5100).unwrap();
    assert_eq!(parent.children(&valid.bytes).unwrap(), entries);
    for _ in 0..20_000 {
        let mut bytes = valid.bytes.to_vec();
        for _ in 0..=rng.below(3) {
            let at = rng.below(bytes.len() as u64) as usize;
            match rng.below(3) {
                0 => _ = bytes.remove(at),
                1 => bytes.insert(at, rng.below(256) as u8),
                _ => bytes[at] = rng.below(256) as u8,
            }
        }
        let Ok(children) = parent.children(&bytes) else {
            continue;
        };
        assert_eq!(children.iter().map(|child| child.len).sum::<u64>(), 5100);
        for child in children {
            let fits = |slice: &Slice| u64::from(slice.skip) + child.len <= u64::from(slice.size);
            assert!(child.len > 0 && child.slice().is_none_or(fits));
        }
    }
}

#[test]
fn an_endless_chain_of_nodes_is_refused() {
    let link = node::encode(&[Extent::tree(&cids::dag_cbor(b"next"), 9).unwrap()]);
    let mut extents = Extents::new(|_: &Cid| Ok(link.bytes.clone()), link.cid, 9, 0..9);
    assert!(extents.next().unwrap().is_err());
    assert!(extents.next().is_none());
}
