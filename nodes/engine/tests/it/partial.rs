//! Plans without a missing source: which statements have a partial result, and which rows it has.

use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use greylag_ports::planner::QueryEngine;
use greylag_protocol::{ErrorCode, SourceName, schema::Dialect, statement::SessionOptions};

use crate::{compare::rows, data::Table, world::World};

/// The tables `a`, `b` and `gone`, each in a source of its own.
fn make_sites(dialect: Dialect, is_down: bool) -> World {
    let table =
        |name, keys: [i64; 2]| [Table::of(name, &["k"], vec![("k", Arc::new(Int64Array::from(keys.to_vec())))])];
    let (a, b, gone) = (table("a", [1, 2]), table("b", [2, 3]), table("gone", [3, 4]));
    let mut world = World::new(&[("one", dialect, &a), ("two", dialect, &b), ("far", dialect, &gone)]);
    Arc::make_mut(&mut world.catalog).missing.extend(is_down.then(|| SourceName::new("far").unwrap()));
    world
}

fn expand_union(sql: &str) -> String {
    sql.replace('@', "(select k from gone union all select k from a)")
}

#[tokio::test]
async fn branches_that_need_the_source_are_left_out_as_a_whole() {
    for dialect in [Dialect::DataFusion, Dialect::Sqlite] {
        let (world, whole) = (make_sites(dialect, true), make_sites(dialect, false));
        for (sql, expected) in [
            ("select k from a union all select k from gone union all select k from b", "1 2 2 3"),
            ("select k from gone union all select k from gone union all select k from b", "2 3"),
            ("select k::float8::text as first from gone union all select 'x' from a", "x x"),
            ("select k from gone union all select k::int2 as other from a", "1 2"),
            ("select sum(k) from @ u where k > 1", "2"),
            ("select distinct k from @ u order by k desc limit 1", "2"),
            ("select rank() over (order by k) from @ u", "1 2"),
            ("select count(*) from a union all select count(*) from gone", "2"),
            ("select k from a union all (select k from gone order by k limit 1)", "1 2"),
            ("select k from a union all select b.k from b left join gone using (k)", "1 2"),
            ("select k from a union all select k from b where k not in (select k from gone)", "1 2"),
            ("select k from a union all select (select max(k) from gone where gone.k > b.k) from b", "1 2"),
            ("select k from a union all select (select max(k) from gone)", "1 2"),
            ("select k from @ u join b using (k)", "2"),
            ("select u.k from @ u left join b on u.k = b.k where b.k is null", "1"),
            ("select k from @ u where k not in (select k from b)", "1"),
            ("select (select max(k) from b where b.k > u.k) from @ u", "3 3"),
            ("select count(*) from a union all select count(*) from gone group by rollup (k)", "2"),
            ("@ except select k from b", "1"),
            ("select k from b intersect all @", "2"),
            ("@ union select k from b", "1 2 3"),
            ("with u as @ select x.k from u x join u y using (k)", "1 2"),
            ("with g as (select sum(k) as k from gone) select g.k from g, g h union all select k from a", "1 2"),
        ] {
            let sql = &expand_union(sql);
            let mut found = rows(&world.answer(sql).await.unwrap_or_else(|e| panic!("{sql}: {e}"))).concat();
            found.sort();
            assert_eq!(found.join(" ").replace('`', ""), expected, "{sql}");
            assert!(world.pushed(sql).await.iter().all(|pushed| !pushed.starts_with("far")), "{sql}");
            let [rest, all] = [world.plan(sql).await, whole.plan(sql).await].map(|plan| plan.unwrap().schema());
            let [rest, all] = [rest.field(0), all.field(0)].map(|field| (field.name(), field.data_type()));
            assert_eq!(rest, all, "{sql}");
        }
    }
}

#[tokio::test]
async fn elsewhere_the_source_is_needed() {
    let world = make_sites(Dialect::DataFusion, true);
    for (sql, place) in [
        ("select k from gone", "outside"),
        ("select k from a union select k from gone", "outside"),
        ("select k from @ u join gone using (k)", "outside"),
        ("select k from gone union all select k + 1 from gone", "any branch"),
        ("select k from b where k not in @", "sub-query"),
        ("select k from b where k > all @", "sub-query"),
        ("select k in @ from b", "sub-query"),
        ("select k from b where not exists (select 1 from @ u where u.k = b.k)", "sub-query"),
        ("select (select max(k) from @ u)", "sub-query"),
        ("select a.k from a join b on b.k not in @", "sub-query"),
        ("select n from b, lateral (select count(*) as n from @ u where u.k = b.k) l", "sub-query"),
        ("with u as @ select k from u where k = (select max(k) from u)", "sub-query"),
        ("select k from b except @", "EXCEPT"),
        ("select k from b except all @", "EXCEPT"),
        ("select k from b left join @ u using (k)", "nullable"),
        ("select k from @ u right join b using (k)", "nullable"),
        ("select k from @ u full join b using (k)", "nullable"),
        (
            "with recursive r as (select k from a union all select g.k from r join gone g on g.k > r.k) select * from r",
            "recursive",
        ),
    ] {
        let error = world.plan(&expand_union(sql)).await.err().unwrap_or_else(|| panic!("{sql} has a plan"));
        assert!(error.code == ErrorCode::NoEdge && error.message.contains(place), "{sql}: {error}");
        assert_eq!(error.source.unwrap().as_str(), "far");
    }
}

#[tokio::test]
async fn a_branch_that_is_left_out_keeps_its_placeholders_and_mistakes() {
    let world = make_sites(Dialect::Sqlite, true);
    let values = RecordBatch::try_from_iter([("$1", Arc::new(Int64Array::from(vec![3])) as ArrayRef)]).unwrap();
    let sql = "select k from a union all select k from gone where k = $1";
    assert_eq!(world.plan_with(sql, Some(values), SessionOptions::default()).await.unwrap().subqueries().len(), 1);
    let error = world.answer("select k from a union all select typo from gone").await.unwrap_err();
    assert_eq!(error.code, ErrorCode::UnknownColumn);
}

#[test]
fn only_the_keyword_makes_a_union() {
    let world = make_sites(Dialect::Sqlite, false);
    let has_union = |sql| world.engine.parse(sql).unwrap().has_union();
    assert!(has_union("select * from (select 1 UNION all select 2) u"));
    assert!(!has_union(r#"select 'union' as "union" -- union"#));
}
