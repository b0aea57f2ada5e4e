//! The keys of a join go to the source that is read second: checks which sub-queries are opened with them, and that the
//! result stays the same.

use std::sync::Arc;

use arrow::array::{Int64Array, StringArray};
use greylag_engine::EngineConfig;
use greylag_protocol::schema::Dialect::{DataFusion, Sqlite};

use crate::{
    compare::{rows, same_rows},
    data::{Table, tpch},
    world::World,
};

/// Two tables whose columns have the same names.
fn same_names() -> World {
    let table = |name: &str, ids: std::ops::Range<i64>| {
        let names: StringArray = ids.clone().map(|id| (id % 5 != 0).then(|| format!("n{id}"))).collect();
        let ids = Int64Array::from_iter_values(ids);
        Table::of(name, &["id"], vec![("id", Arc::new(ids)), ("name", Arc::new(names))])
    };
    World::new(&[("shop", Sqlite, &[table("few", 40..44)]), ("lake", DataFusion, &[table("many", 0..3000)])])
}

fn orders(customer: greylag_protocol::schema::Dialect, orders: greylag_protocol::schema::Dialect) -> World {
    World::new(&[("one", customer, &tpch(&["customer"])), ("two", orders, &tpch(&["orders"]))])
}

/// The sub-queries that were opened with more conditions than they were planned with.
async fn narrowed(world: &World, sql: &str) -> Vec<String> {
    let expected = rows(&world.expected(sql).await.unwrap());
    let planned: Vec<String> = world.plan(sql).await.unwrap().subqueries().into_iter().map(|plan| plan.sql).collect();
    world.take_opened();
    let mut answer = rows(&world.answer(sql).await.unwrap());
    let mut expected = expected;
    answer.sort();
    expected.sort();
    assert_eq!(answer, expected, "{sql}");
    world.take_opened().into_iter().filter(|opened| !planned.contains(opened)).collect()
}

#[tokio::test]
async fn a_few_keys_are_a_list_for_databases_and_a_set_for_files() {
    let sql = "select c_name, o_orderkey from customer join orders on c_custkey = o_custkey \
               where c_name in ('Customer#000000007', 'Customer#000000008')";
    let list = narrowed(&orders(DataFusion, Sqlite), sql).await;
    assert!(matches!(&list[..], [one] if one.ends_with(r#"WHERE "o_custkey" IN (7, 8)"#)), "{list:?}");
    let set = narrowed(&orders(Sqlite, DataFusion), sql).await;
    assert!(matches!(&set[..], [one] if one.contains(r#"WHERE is_join_key("o_custkey", '"#)), "{set:?}");
}

#[tokio::test]
async fn a_join_that_could_spill_passes_its_keys_on() {
    let folder = tempfile::tempdir().unwrap();
    let spill_dir = Some(folder.path().join("spill"));
    let config = EngineConfig { query_memory_bytes_max: 8 << 20, spill_dir, ..Default::default() };
    let world =
        World::with_config(&[("one", DataFusion, &tpch(&["orders"])), ("two", Sqlite, &tpch(&["lineitem"]))], config);
    // The condition is estimated to keep too many rows for a broadcast.
    let sql = "select * from (select * from orders where o_orderkey % 5000 + 1 < 4) o join lineitem on o_orderkey = l_orderkey";
    let plan = rows(&world.answer(&format!("explain {sql}")).await.unwrap()).concat().concat();
    assert!(plan.contains("mode=Partitioned"), "{plan}");
    let opened = narrowed(&world, sql).await;
    assert!(opened.iter().any(|sql| sql.contains(r#""l_orderkey" IN ("#)), "{opened:?}");
}

#[tokio::test]
async fn columns_of_the_same_name_are_told_apart() {
    let world = same_names();
    for sql in [
        "select few.name, many.name from few join many on few.id = many.id",
        "select few.id, m.name from few join (select id, name from many where name is not null) m on few.id = m.id",
        "select many.name from many where id in (select id from few)",
        "select f.id, m.n from few f join (select id, count(*) as n from many group by id) m on f.id = m.id",
    ] {
        let opened = narrowed(&world, sql).await;
        assert!(opened.iter().any(|sql| sql.contains("is_join_key(\"id\"")), "{sql}\n{opened:?}");
    }
    // Another condition on the other table's column of that name.
    let texts = narrowed(&world, "select many.id from few join many on few.name = many.name").await;
    assert!(texts.iter().any(|sql| sql.contains(r#""name" IN ('n41', 'n42', 'n43')"#)), "{texts:?}");
}

#[tokio::test]
async fn rows_without_a_match_are_not_lost_where_they_count() {
    let world = same_names();
    for sql in [
        "select few.id, many.id from many left join few on few.id = many.id where many.id < 100",
        "select few.id, many.id from few full join many on few.id = many.id",
        "select id from many where id not in (select id from few) and id < 50",
        "select count(*) from many where not exists (select 1 from few where few.id = many.id)",
        "select few.id, (select count(*) from many where many.id > few.id) from few",
        "select few.id from few join (select id from many order by name, id limit 5) m on few.id = m.id",
    ] {
        same_rows(&world, sql).await;
    }
    // The first five rows are those of the whole table.
    let limited = "select few.id from few join (select id from many order by id limit 5) m on few.id = m.id";
    assert_eq!(narrowed(&world, limited).await, Vec::<String>::new());
}

#[tokio::test]
async fn nothing_is_read_for_a_join_without_keys() {
    let world = same_names();
    let sql = "select many.name from few join many on few.id = many.id where few.id > 1000";
    same_rows(&world, sql).await;
    assert!(world.take_opened().iter().all(|sql| !sql.contains("many")));
}

#[tokio::test]
async fn the_keys_of_a_whole_table_stay_here() {
    let world = orders(Sqlite, DataFusion);
    let sql = "select count(*) from customer join orders on c_custkey = o_custkey";
    assert_eq!(narrowed(&world, sql).await, Vec::<String>::new());
}
