//! The plan for `operators/absences/`: the `NEXT` and `NOT FOLLOWED BY` queries, grouped into shapes. Start at
//! `shapes.rs`.

pub(crate) mod doubts;
pub(crate) mod member_tree;
pub(crate) mod open_queries;
pub(crate) mod row_layout;
pub(crate) mod shapes;
