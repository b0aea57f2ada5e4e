//! Joins in another order than the statement's.

use greylag_protocol::schema::Dialect::{DataFusion, Sqlite};

use crate::{
    compare::{rows, same_rows},
    data::tpch,
    world::World,
};

fn world() -> World {
    World::new(&[
        ("shop", Sqlite, &tpch(&["customer", "orders", "nation"])),
        ("lake", DataFusion, &tpch(&["lineitem", "supplier", "partsupp"])),
    ])
}

/// The tables of the sub-queries, in the plan's order.
async fn order(world: &World, sql: &str) -> Vec<String> {
    let pushed = world.pushed(sql).await;
    let tables = pushed.iter().map(|sql| sql.split("FROM \"main\".\"").nth(1).unwrap().split('"').next().unwrap());
    tables.map(str::to_owned).collect()
}

#[tokio::test]
async fn small_inputs_are_joined_first() {
    let world = world();
    let joins = "FROM lineitem JOIN supplier ON l_suppkey = s_suppkey JOIN nation ON s_nationkey = n_nationkey";
    let filtered = format!("SELECT l_quantity {joins} WHERE n_nationkey = 6");
    assert_eq!(order(&world, &filtered).await, ["nation", "supplier", "lineitem"]);
    // Nothing is gained here, so the statement's order stays.
    assert_eq!(order(&world, &format!("SELECT l_quantity {joins}")).await, ["lineitem", "supplier", "nation"]);
}

#[tokio::test]
async fn another_order_returns_the_same_rows() {
    let world = world();
    let joins = "FROM lineitem JOIN supplier ON l_suppkey = s_suppkey JOIN nation ON s_nationkey = n_nationkey";
    for sql in [
        format!("SELECT count(*) {joins} WHERE n_nationkey = 6"),
        format!("SELECT n_name, n_name AS again, l_orderkey + s_suppkey {joins} WHERE n_nationkey < 3"),
        // Conditions on all inputs, and on one.
        format!("SELECT count(*) {joins} AND n_nationkey + l_linenumber > s_suppkey % 7 WHERE n_nationkey = 6"),
        format!("SELECT count(*) {joins} AND l_quantity < 9 AND 1 = 1 WHERE n_nationkey = 6"),
        // A table twice, and a product.
        "SELECT a.n_name, b.n_name, count(*) FROM lineitem JOIN supplier ON l_suppkey = s_suppkey \
         JOIN nation a ON a.n_nationkey = s_nationkey, nation b WHERE a.n_nationkey = 6 AND b.n_nationkey < 2 \
         GROUP BY 1, 2"
            .to_owned(),
        // Inputs that are more than a table.
        "SELECT c_name, total, most FROM (SELECT o_custkey, count(*) AS total FROM orders GROUP BY 1) o \
         JOIN customer ON c_custkey = o_custkey JOIN nation ON n_nationkey = c_nationkey \
         LEFT JOIN (SELECT s_nationkey, max(s_acctbal) AS most FROM supplier GROUP BY 1) s ON s.s_nationkey = n_nationkey \
         WHERE n_nationkey = 6"
            .to_owned(),
        "SELECT count(*) FROM partsupp JOIN supplier ON ps_suppkey = s_suppkey \
         JOIN lineitem ON l_partkey = ps_partkey AND l_suppkey = ps_suppkey JOIN nation ON n_nationkey = s_nationkey \
         WHERE n_nationkey = 6 AND l_orderkey IN (SELECT o_orderkey FROM orders WHERE o_totalprice > 100000)"
            .to_owned(),
    ] {
        same_rows(&world, &sql).await;
    }
}

#[tokio::test]
async fn a_left_join_is_an_inner_one_below_a_key_that_needs_its_match() {
    let world = world();
    let outer = "FROM customer LEFT JOIN supplier ON s_suppkey = c_custkey";
    let with_null = "(SELECT nullif(n_nationkey, 1) AS n_nationkey FROM nation) n";
    for (above, keeps_unmatched) in [
        (", nation WHERE n_nationkey = s_nationkey", false),
        ("JOIN orders ON o_custkey = c_custkey JOIN nation ON n_nationkey = s_nationkey", false),
        ("LEFT JOIN partsupp ON ps_partkey = c_custkey JOIN nation ON n_nationkey = s_nationkey", true),
        ("JOIN nation ON n_nationkey = c_nationkey", true),
        ("JOIN nation ON n_nationkey = coalesce(s_nationkey, 1)", true),
        ("LEFT JOIN nation ON n_nationkey = s_nationkey", true),
        (&format!("JOIN {with_null} ON n_nationkey IS NOT DISTINCT FROM s_nationkey"), true),
    ] {
        let sql = format!("SELECT count(*), count(s_name), count(n_nationkey) {outer} {above}");
        let plan = rows(&world.answer(&format!("EXPLAIN {sql}")).await.unwrap()).concat().concat();
        let has_outer_join = plan.contains("join_type=Left") || plan.contains("join_type=Right");
        assert_eq!(has_outer_join, keeps_unmatched, "{sql}\n{plan}");
        same_rows(&world, &sql).await;
    }
}
