//! Reduces a block to the pattern nodes that the join needs, after the graph minor of Hong et al., section 4.2. Unlike
//! the paper's minor, this one also keeps the root and the outputs, from which results are built.
//!
//! A node is kept if it is the root, if it is compared or output, or if two kept branches meet in it and so must start
//! from the same document node. A branch without a kept node becomes a predicate of its parent. Any other node becomes
//! part of its child's path. For example, if only `name` is compared in `/blog[author[name][mail]]`, the root keeps one
//! child, with the path `author[mail]/name`.

use super::paths::join_paths;
use sardonyx_query::syntax::xscl::ast::{Block, Reference};

#[derive(Debug)]
pub(crate) struct ReducedBlock {
    /// The root comes first, and parents precede their children.
    pub(crate) nodes: Vec<ReducedNode>,
    /// For each node of the original block, its position in `nodes` if it is kept.
    pub(crate) positions: Vec<Option<u16>>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ReducedNode {
    pub(crate) parent: Option<u16>,
    /// The path from the parent.
    pub(crate) path: String,
}

/// Returns an XPath filter for the documents that match the whole block.
pub fn filter_of(block: &Block) -> String {
    let reduced = reduce(block, &vec![false; block.nodes.len()]);
    reduced.nodes.into_iter().map(|node| node.path).next().unwrap_or_default()
}

/// Returns the absolute path of one pattern node, with the rest of the block as predicates.
pub fn path_of(block: &Block, node: u16) -> String {
    let used: Vec<bool> = (0..block.nodes.len()).map(|other| other == usize::from(node)).collect();
    let paths = reduce(block, &used).nodes.into_iter().map(|node| node.path);
    paths.reduce(|above, path| join_paths(&above, &path)).unwrap_or_default()
}

/// `used` says for each node of the block whether it is compared or output. A node is *live* if it or a descendant is
/// used. An unused holder, which is the parser's placeholder for a path in `WHERE`, adds no predicate.
pub(crate) fn reduce(block: &Block, used: &[bool]) -> ReducedBlock {
    let count = block.nodes.len();
    let mut live = used.to_vec();
    let mut branches = vec![0_usize; count];
    let mut paths: Vec<String> = block.nodes.iter().map(|node| node.path.to_string()).collect();
    // Parents precede their children, so the reverse order handles children first.
    for node in (1..count).rev() {
        let parent = block.nodes[node].parent.map_or(0, usize::from);
        if live[node] {
            live[parent] = true;
            branches[parent] += 1;
        } else if !paths[node].starts_with(Reference::HOLDER) {
            let condition = std::mem::take(&mut paths[node]);
            // Inserting at the front keeps the predicates in their written order.
            let position = block.nodes[parent].path.len();
            paths[parent].insert_str(position, &format!("[{condition}]"));
        }
    }
    let mut nodes = Vec::new();
    let mut positions = vec![None; count];
    // For each node, the kept node that its children attach to, and the path from there.
    let mut prefixes: Vec<(Option<u16>, String)> = vec![(None, String::new()); count];
    for node in 0..count {
        if node > 0 && !live[node] {
            continue;
        }
        let path = std::mem::take(&mut paths[node]);
        let (parent, path) = match block.nodes[node].parent {
            None => (None, path),
            Some(above) => {
                let (parent, prefix) = &prefixes[usize::from(above)];
                let joined = if prefix.is_empty() { path } else { join_paths(prefix, &path) };
                (*parent, joined)
            }
        };
        if node == 0 || used[node] || branches[node] > 1 {
            let position = nodes.len() as u16;
            nodes.push(ReducedNode { parent, path });
            positions[node] = Some(position);
            prefixes[node] = (Some(position), String::new());
        } else {
            prefixes[node] = (parent, path);
        }
    }
    ReducedBlock { nodes, positions }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sardonyx_query::syntax::xscl::ast::PatternNode;

    fn block(nodes: &[(Option<u16>, &str)]) -> Block {
        let nodes = nodes
            .iter()
            .map(|(parent, path)| PatternNode { parent: *parent, path: (*path).into(), variable: None })
            .collect();
        Block { stream: None, nodes }
    }

    #[test]
    fn nodes_between_and_branches_without_values_are_left_out() {
        let block = block(&[
            (None, "//blog"),
            (Some(0), ".//author"),
            (Some(1), "./name"),
            (Some(1), "./mail"),
            (Some(0), "./title"),
            (Some(4), "./@lang"),
        ]);
        let reduced = reduce(&block, &[false, false, true, false, true, false]);
        let found: Vec<(Option<u16>, &str)> = reduced.nodes.iter().map(|node| (node.parent, &*node.path)).collect();
        assert_eq!(found, [(None, "//blog"), (Some(0), ".//author[./mail]/name"), (Some(0), "./title[./@lang]")]);
        assert_eq!(reduced.positions, [Some(0), None, Some(1), None, Some(2), None]);
    }

    #[test]
    fn a_node_in_which_branches_part_stays() {
        let block = block(&[(None, "/a"), (Some(0), "./b"), (Some(1), "./c"), (Some(1), ".//d")]);
        let reduced = reduce(&block, &[false, false, true, true]);
        assert_eq!(reduced.nodes.len(), 4);
        assert_eq!(reduced.nodes[2], ReducedNode { parent: Some(1), path: "./c".into() });
    }

    #[test]
    fn conditions_keep_their_order() {
        let block = block(&[(None, "/a[x]"), (Some(0), "./b"), (Some(0), "./c")]);
        assert_eq!(reduce(&block, &[false; 3]).nodes[0].path, "/a[x][./b][./c]");
    }
}
