//! Compares trees with a flat array.

use super::*;
use crate::overlay::{Extent, Overlay};
use stead_block::MemoryBackend;
use stead_runtime::{Clock, Rng};

fn tree() -> Tree {
    Tree::new(BlockStore::new(Arc::new(MemoryBackend::new(1 << 30)), Clock::system()))
}

/// Returns the new root and the bytes written.
fn merge(
    tree: &Tree,
    root: Option<Link>,
    extents: impl IntoIterator<Item = Extent>,
) -> (Option<Link>, usize) {
    let (mut overlay, mut written) = (Overlay::default(), 0);
    extents.into_iter().for_each(|extent| overlay.insert(extent));
    let root = tree.update(root, &overlay, &mut |block| {
        written += block.bytes.len();
        tree.store.append_unsynced(&[(block.cid, block.bytes)]).map(drop)
    });
    (root.unwrap(), written)
}

fn write(offset: u64, data: Vec<u8>) -> Extent {
    Extent::new(offset..offset + data.len() as u64, Some(data.into()))
}

fn noise(rng: &Rng, length: usize) -> Vec<u8> {
    rng.bytes::<61>().repeat(length / 61 + 1)[..length].to_vec()
}

#[test]
fn reads_allocation_and_diffs_match_a_flat_array() {
    const SIZE: usize = 3 << 20;
    // The window crosses a boundary of every level.
    let base = span(2) - (1 << 20);
    for seed in 0..4 {
        let (rng, tree) = (Rng::seeded(seed), tree());
        let (mut root, mut model) = (None, vec![0; SIZE]);
        for _ in 0..25 {
            let (previous, before, mut extents) = (root, model.clone(), Vec::new());
            for _ in 0..1 + rng.below(12) {
                let unit = [1, PAGE_BYTES][rng.below(2) as usize];
                let start = rng.below((SIZE / unit) as u64) as usize * unit;
                let longest = [9000, 90_000, 1_500_000][rng.below(3) as usize];
                let end = SIZE.min(start + (1 + rng.below(longest) as usize).next_multiple_of(unit));
                let kind = rng.below(5);
                let data = if kind < 2 { vec![0; end - start] } else { noise(&rng, end - start) };
                model[start..end].copy_from_slice(&data);
                extents.push(Extent::new(
                    base + start as u64..base + end as u64,
                    (kind > 0).then(|| data.into()),
                ));
            }
            root = merge(&tree, root, extents).0;
            let start = rng.below(SIZE as u64 / 8) as usize;
            let mut content = vec![0; SIZE - start];
            tree.read(root, base + start as u64, &mut content).unwrap();
            assert!(content == model[start..], "seed {seed}");
            let (start, mut part) = (rng.below(SIZE as u64 / 64) as usize * 64, [0; 64]);
            let (offset, cold) = (base + start as u64, Tree::new(tree.store.clone()));
            assert_eq!(cold.read_cached(root, offset, &mut part).is_none(), root.is_some());
            cold.read(root, offset, &mut [0; 64]).unwrap();
            cold.read_cached(root, offset, &mut part).unwrap();
            assert_eq!(part, model[start..start + 64], "seed {seed}");
            let allocated = model.chunks(PAGE_BYTES).filter(|page| *page != [0; PAGE_BYTES]).count();
            assert_eq!(root.map_or(0, |root| root.bytes), (allocated * PAGE_BYTES) as u64);

            let pages =
                model.chunks(PAGE_BYTES).zip(before.chunks(PAGE_BYTES)).zip((base..).step_by(PAGE_BYTES));
            let expected: Vec<_> = pages.filter(|((a, b), _)| a != b).map(|(_, at)| at).collect();
            let (mut changed, mut offset) = (Vec::new(), 0);
            while let ranges = tree.diff([previous, root], offset, 2).unwrap()
                && let Some(last) = ranges.last()
            {
                offset = last.end;
                changed.extend(ranges.into_iter().flat_map(|range| range.step_by(PAGE_BYTES)));
            }
            assert_eq!(changed, expected, "seed {seed}");
        }
        assert_eq!(merge(&tree, root, [Extent::new(1..MAX_SIZE - 1, None)]), (None, 0));
    }
}

#[test]
fn small_overwrites_write_little_and_leave_bounded_garbage() {
    let (rng, tree) = (Rng::seeded(1), tree());
    let (mut root, mut written) = merge(&tree, None, [write(0, noise(&rng, 1 << 20))]);
    for _ in 0..300 {
        let (next, bytes) = merge(&tree, root, [write(rng.below(256) * 4096, noise(&rng, 4096))]);
        (root, written) = (next, written + bytes);
        let leaf = (0..ROOT_LEVEL).fold(root, |link, _| tree.node(link).unwrap().child(0));
        let blocks = &tree.node(leaf).unwrap().blocks;
        assert!(
            blocks.len() <= 68 && blocks.iter().map(|(_, pages)| usize::from(*pages)).sum::<usize>() <= 512
        );
    }
    assert!(written < 300 * (32 << 10), "{written}");
}

#[test]
fn the_format_is_stable() {
    let (root, _) = merge(&tree(), None, [write(5000, b"stead".to_vec()), write(MAX_SIZE - 1, vec![1])]);
    assert_eq!(root.unwrap().cid.to_string(), "bafyreifznevb5nadk4oykmokg3zoimf5ejkyrae4txm6fc34fxhjnfuqce");
}
