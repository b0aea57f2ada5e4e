//! Generic plans: which statements leave one, and for which values it is used. That they return the right rows is
//! tested everywhere, since [`World::plan`] returns them where it can.

use greylag_ports::planner::GenericPlan;
use greylag_protocol::{schema::Dialect::Sqlite, statement::SessionOptions};

use crate::{
    data::{odd, tpch},
    world::{World, grant},
};

fn world() -> World {
    World::new(&[("one", Sqlite, &[odd()]), ("two", Sqlite, &tpch(&["customer", "orders"]))])
}

async fn left_by(world: &World, sql: &str) -> Option<std::sync::Arc<dyn GenericPlan>> {
    world.generic(&request(world, sql)).await
}

fn request(world: &World, sql: &str) -> greylag_ports::planner::PlanRequest {
    let references = world.references(sql).unwrap();
    world.request(references.statement, grant(references.tables), None, SessionOptions::default())
}

#[tokio::test]
async fn statements_that_compare_columns_with_values_leave_a_generic_plan() {
    let world = world();
    for (sql, leaves) in [
        ("select c_name from customer where c_custkey = 5", true),
        ("SELECT c_name, c_acctbal FROM customer WHERE c_custkey = 5", true),
        ("select c_name from customer where c_custkey = 5 and c_mktsegment = 'BUILDING'", true),
        (
            "select c_name, count(*) from customer join orders on o_custkey = c_custkey where c_custkey = 7 group by 1",
            true,
        ),
        ("select * from (select c_custkey as k from customer where c_nationkey < 4) as c where k > 10 limit 3", true),
        // Nothing may differ.
        ("select c_name from customer", false),
        ("select c_name from customer where c_custkey + 1 = 5", false),
        // One value decides whether the other matters.
        ("select c_name from customer where c_custkey > 5 and c_custkey > 7", false),
        ("select c_name from customer where c_acctbal > 5", true),
        // The date is read from what is written.
        ("select o_orderkey from orders where o_orderdate = '1996-01-02'", false),
    ] {
        assert_eq!(left_by(&world, sql).await.is_some(), leaves, "{sql}");
    }
}

#[tokio::test]
async fn a_generic_plan_asks_for_the_values_of_its_statement() {
    let world = world();
    let generic = left_by(&world, "select c_name from customer where c_custkey = 5").await.unwrap();
    let of = async |sql: &str| {
        let plan = generic.plan(&request(&world, sql)).await?;
        Some(plan.subqueries().iter().map(|subquery| subquery.sql.clone()).collect::<Vec<_>>())
    };
    for key in ["1", "5", "77"] {
        let sql = format!("select c_name from customer where c_custkey = {key}");
        let asked = of(&sql).await.unwrap();
        assert_eq!(asked.len(), 1);
        assert!(asked[0].ends_with(&format!("= {key}")), "{asked:?}");
    }
}

#[tokio::test]
async fn a_value_that_its_column_cannot_have_needs_a_plan_of_its_own() {
    let world = world();
    let generic = left_by(&world, "select id from odd where s = 5").await.unwrap();
    assert!(generic.plan(&request(&world, "select id from odd where s = 6")).await.is_some());
    assert!(generic.plan(&request(&world, "select id from odd where s = 3000000000")).await.is_none());
}
