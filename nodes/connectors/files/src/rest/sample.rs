//! Requests the first pages of a table, from which its columns are inferred. A child table tries the first rows of its
//! parent until one has children.

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::{
    common::{Column, ScalarValue},
    logical_expr::{Expr, lit},
};
use futures::{FutureExt, TryStreamExt, future::BoxFuture};
use greylag_protocol::Result;

use super::{
    listings::Listing,
    paging::Pager,
    scan::{Reading, Resource},
};
use crate::text::objects::{ObjectColumn, ObjectSample};

/// The most rows of a parent whose children are tried.
const PARENT_ROWS_MAX: usize = 10;
/// So many pages are tried until one has a row.
const EMPTY_PAGES_MAX: usize = 10;

pub(super) async fn extend_sample(resource: &Arc<Resource>, mut sample: ObjectSample) -> Result<ObjectSample> {
    let Resource { api, settings, .. } = resource.as_ref();
    if settings.sample_pages == 0 {
        return Ok(sample);
    }
    for listing in list_samples(resource).await? {
        let mut pager = Pager::new(api.clone(), settings.clone(), listing.call);
        let mut rows = 0;
        let mut pages = 0;
        while pages < settings.sample_pages || (rows == 0 && pages < EMPTY_PAGES_MAX) {
            let read = pager.read_page(|objects| sample.add_objects(objects).map(|()| objects.len()));
            let Some(more) = read.await? else { break };
            rows += more;
            pages += 1;
        }
        if rows > 0 {
            break;
        }
    }
    Ok(sample)
}

/// Returns listings that may have rows. There are none if a placeholder has neither a parent nor a sample value.
fn list_samples(resource: &Arc<Resource>) -> BoxFuture<'_, Result<Vec<Listing>>> {
    async move {
        let given = &resource.settings.sample_values;
        let columns = given.iter().map(|(name, _)| ObjectColumn::declare(name, DataType::Utf8));
        let conditions = given
            .iter()
            .map(|(name, value)| Expr::Column(Column::from_name(name)).eq(lit(ScalarValue::from(value.as_str()))));
        let reading = Reading::new(resource, columns.collect(), conditions.collect());
        let mut paths = reading.get_planner().list_paths().unwrap_or_default();
        if let Some(parent) = &resource.parent
            && paths.is_empty()
        {
            let parents = Arc::new(reading.plan_parent(parent));
            for listing in list_samples(parent).await? {
                if let Some(rows) = parents.clone().read_listing(listing, PARENT_ROWS_MAX).try_next().await? {
                    paths = reading.list_parent_paths(&rows)?;
                    break;
                }
            }
        }
        let mut listings = Vec::new();
        for path in paths {
            listings.extend(reading.get_planner().plan(path)?);
        }
        Ok(listings)
    }
    .boxed()
}
