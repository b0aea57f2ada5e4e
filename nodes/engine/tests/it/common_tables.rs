//! Common tables that are named more than once: their rows are read once, and are the same wherever they are used.

use std::sync::Arc;

use arrow::array::{Float64Array, Int64Array, RecordBatch};
use greylag_protocol::{
    ErrorCode,
    schema::Dialect::{self, DataFusion, Sqlite},
};

use crate::{
    compare::{rows, same_rows},
    data::Table,
    world::World,
};

fn sales(dialect: Dialect) -> World {
    let ids: Int64Array = (0..4000).collect();
    let shops: Int64Array = (0..4000).map(|id| id % 7).collect();
    let paid: Float64Array = (0..4000).map(|id| f64::from(id) / 3.0).collect();
    let columns: Vec<(&str, arrow::array::ArrayRef)> =
        vec![("id", Arc::new(ids)), ("shop", Arc::new(shops)), ("paid", Arc::new(paid))];
    World::new(&[("one", dialect, &[Table::of("sales", &["id"], columns)])])
}

#[tokio::test]
async fn their_sub_query_is_sent_once() {
    for dialect in [DataFusion, Sqlite] {
        let world = sales(dialect);
        for sql in [
            "with t as (select shop, count(*) as n from sales where id < 100 group by shop) \
             select shop from t where n = (select max(n) from t)",
            "with t as (select id, shop from sales where id < 50) select count(*) from t a join t b on a.shop = b.id",
            "with t as (select id, shop from sales where id < 50) select id, shop from t union all select shop as id, id as shop from t",
        ] {
            same_rows(&world, sql).await;
            world.take_opened();
            world.answer(sql).await.unwrap();
            let opened = world.take_opened();
            assert_eq!(opened.len(), 1, "{sql}\n{opened:?}");
        }
    }
}

#[tokio::test]
async fn the_first_rows_of_a_table_are_the_same_ones_everywhere() {
    let world = sales(DataFusion);
    let sql = "with t as (select id from sales limit 9) select count(*) from t a join t b on a.id = b.id";
    assert_eq!(rows(&world.answer(sql).await.unwrap()), [["`9`"]]);
}

#[tokio::test]
async fn large_ones_are_read_at_each_place() {
    let ids: Int64Array = (0..600_000).collect();
    let table = Table::of("t", &["id"], vec![("id", Arc::new(ids))]);
    let world = World::new(&[("one", DataFusion, &[table])]);
    let answer = world.answer("with c as (select id from t) select id from c union all select id from c").await;
    assert_eq!(answer.unwrap().iter().map(RecordBatch::num_rows).sum::<usize>(), 1_200_000);
    assert_eq!(world.take_opened().len(), 2);
}

#[tokio::test]
async fn what_would_differ_at_each_place_is_rejected() {
    let world = sales(DataFusion);
    for sql in [
        "with t as (select random() as r) select count(*) from t a join t b on a.r = b.r",
        "with t as (select random() as r), u as (select r from t) select count(*) from u a join u b on a.r = b.r",
        "with t as (select id from sales where random() < 0.5) select count(*) from t where id in (select id from t)",
    ] {
        assert_eq!(world.answer(sql).await.unwrap_err().code, ErrorCode::Unsupported, "{sql}");
    }
    for sql in [
        "with t as (select random() as r) select count(*) from t where r < 2",
        "select count(*) from (select random() as r) a join (select random() as r) b on a.r < 2 and b.r < 2",
    ] {
        assert_eq!(rows(&world.answer(sql).await.unwrap()), [["`1`"]], "{sql}");
    }
}

#[tokio::test]
async fn a_random_list_has_the_same_values_for_its_matches_and_its_nulls() {
    let world = sales(DataFusion);
    // A list of only NULL keeps no row, and one of only 5 keeps all others.
    let coin = "select case when random() < 0.5 then 5 end";
    for sql in [
        format!("select count(*) from sales where id <> all ({coin})"),
        format!("select count(*) filter (where id not in ({coin})) from sales"),
        format!("select count(*) from sales where id not in ({coin} from sales where id = 1) or shop > 99"),
    ] {
        assert!(world.plan(&sql).await.unwrap().keeps_common_tables(), "{sql}");
        for _ in 0..12 {
            let found = rows(&world.answer(&sql).await.unwrap());
            assert!(found == [["`0`"]] || found == [["`3999`"]], "{sql}: {found:?}");
        }
    }
}

#[tokio::test]
async fn a_random_list_of_rows_is_computed_once() {
    let world = sales(DataFusion);
    let coin = "select case when random() < 0.5 then 5 end, 0";
    let sql = format!("select count(*) from sales where id < 50 and (id, 0) not in ({coin})");
    for _ in 0..12 {
        let found = rows(&world.answer(&sql).await.unwrap());
        assert!(found == [["`0`"]] || found == [["`49`"]], "{found:?}");
    }
}

#[tokio::test]
async fn a_random_member_of_a_row_has_one_value_for_its_matches_and_its_nulls() {
    let world = sales(DataFusion);
    let member = "id not in (select case when random() < 0.5 then 5 end)";
    let sql = format!("select ({member}, 1) in (select true, 1) from sales where id = 1");
    for _ in 0..20 {
        // The member is true or unknown, so the comparison is never false.
        assert_ne!(rows(&world.answer(&sql).await.unwrap()), [["`false`"]]);
    }
}

#[tokio::test]
async fn rows_are_compared_alike_with_a_list_that_is_read_once() {
    let world = sales(DataFusion);
    for comparison in ["in", "not in", "< any", "<> all", ">= all"] {
        for listed in ["id < 0", "id < 4", "id between 3 and 9", "id < 30 and shop = tested.shop"] {
            let answer = async |more: &str| {
                let list = format!("select nullif(id, 6), shop from sales where {listed} {more}");
                let sql = format!(
                    "select id, (nullif(id, 2), shop) {comparison} ({list}) from sales tested where id < 12 order by id"
                );
                rows(&world.answer(&sql).await.unwrap())
            };
            assert_eq!(answer("and random() < 2").await, answer("").await, "{comparison} {listed}");
        }
    }
}

#[tokio::test]
async fn only_rows_with_a_null_are_compared_with_all_of_the_other_side() {
    let world = sales(DataFusion);
    let sql = "select id from sales where (id, shop) not in (select nullif(id, 6), shop from sales where id > 1)";
    assert_eq!(rows(&world.answer(&format!("{sql} order by id")).await.unwrap()), [["`0`"], ["`1`"]]);
    let pushed = world.pushed(sql).await.concat();
    for side in [r#"("id" IS NULL) OR ("shop" IS NULL)"#, r#"(nullif("id", 6) IS NULL) OR ("shop" IS NULL)"#] {
        assert!(pushed.contains(side), "{pushed}");
    }
}

#[tokio::test]
async fn the_listed_rows_of_a_view_are_read_once() {
    let table = sales(Sqlite);
    let mut view = sales(Sqlite);
    for source in Arc::make_mut(&mut view.catalog).sources.values_mut() {
        let columns = &mut Arc::make_mut(source).tables[0].columns;
        *columns = columns.clone().mark_volatile();
    }
    for comparison in ["in", "not in", "< any", ">= all"] {
        for listed in ["id < 0", "id < 4", "id between 3 and 9"] {
            let list = format!("select nullif(id, 6), shop from sales where {listed}");
            let sql = format!(
                "select n, (nullif(n, 2), n % 7) {comparison} ({list}) from generate_series(0, 11) numbers(n) order by n"
            );
            assert_eq!(rows(&view.answer(&sql).await.unwrap()), rows(&table.answer(&sql).await.unwrap()), "{sql}");
            assert_eq!(view.take_opened().len(), 1, "{sql}");
            assert!(view.plan(&sql).await.unwrap().keeps_common_tables(), "{sql}");
        }
    }
}

const RANKED: &str = "with t as (select shop, id / 100 as month, count(*) as n, \
    rank() over (partition by shop order by id / 100) as place from sales group by 1, 2) \
    select a.shop, a.n, b.n as before from t a, t b where a.shop = b.shop and a.place = b.place + 1";

#[tokio::test]
async fn groups_of_files_are_computed_once_and_those_of_a_database_there() {
    for (dialect, is_kept) in [(DataFusion, true), (Sqlite, false)] {
        let world = sales(dialect);
        same_rows(&world, RANKED).await;
        assert_eq!(world.plan(RANKED).await.unwrap().keeps_common_tables(), is_kept);
    }
    assert_eq!(sales(DataFusion).pushed(RANKED).await.len(), 1);
}

#[tokio::test]
async fn the_source_leaves_out_only_rows_that_no_use_keeps() {
    let world = sales(DataFusion);
    let groups = "with t as (select shop, id, count(*) as n from sales group by 1, 2)";
    for (other, is_narrowed) in [("b.shop = 5", true), ("b.n > 0", false)] {
        let sql = format!("{groups} select count(*) from t a, t b where a.n = b.n and a.shop = 3 and {other}");
        same_rows(&world, &sql).await;
        let pushed = world.pushed(&sql).await;
        assert!(matches!(&pushed[..], [one] if one.contains(r#""shop" = 3"#) == is_narrowed), "{pushed:?}");
    }
}

#[tokio::test]
async fn a_sum_is_a_key_of_a_join_also_after_other_conditions() {
    let plan = sales(DataFusion).answer(&format!("explain {RANKED}")).await.unwrap();
    let plan = rows(&plan).concat().concat();
    let keys = plan.split_once("on=[").and_then(|(_, rest)| rest.split_once(']'));
    assert!(keys.is_some_and(|(keys, _)| keys.contains("place")), "{plan}");
}
