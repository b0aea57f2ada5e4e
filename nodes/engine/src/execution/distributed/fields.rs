//! Sends the field of an expression's result with it. DataFusion's encoding keeps only the type, but functions read the
//! field's metadata: it tells JSON from text.

use std::sync::Arc;

use arrow::datatypes::{FieldRef, Schema};
use datafusion::{
    common::{Result, internal_err, metadata::FieldMetadata},
    physical_expr::{
        PhysicalExpr, ScalarFunctionExpr,
        expressions::{CastExpr, Literal, TryCastExpr},
    },
};

/// The field that an expression declares, unless its type says it all.
pub(super) fn find_declared_field(expr: &Arc<dyn PhysicalExpr>) -> Result<Option<FieldRef>> {
    if let Some(cast) = expr.downcast_ref::<CastExpr>() {
        return Ok(cast.target_metadata().map(|_| Arc::clone(cast.target_field())));
    }
    if let Some(cast) = expr.downcast_ref::<TryCastExpr>() {
        return Ok(cast.target_metadata().map(|_| Arc::clone(cast.target_field())));
    }
    if !expr.is::<ScalarFunctionExpr>() && !expr.is::<Literal>() {
        return Ok(None);
    }
    let field = expr.return_field(&Schema::empty())?;
    Ok((!field.metadata().is_empty()).then_some(field))
}

pub(super) fn declare_field(expr: &Arc<dyn PhysicalExpr>, field: FieldRef) -> Result<Arc<dyn PhysicalExpr>> {
    if let Some(cast) = expr.downcast_ref::<CastExpr>() {
        Ok(Arc::new(CastExpr::new_with_target_field(Arc::clone(cast.expr()), field, None)))
    } else if let Some(cast) = expr.downcast_ref::<TryCastExpr>() {
        Ok(Arc::new(TryCastExpr::new_with_target_field(Arc::clone(cast.expr()), field)))
    } else if let Some(literal) = expr.downcast_ref::<Literal>() {
        Ok(Arc::new(Literal::new_with_metadata(literal.value().clone(), Some(FieldMetadata::from(field.as_ref())))))
    } else if let Some(call) = expr.downcast_ref::<ScalarFunctionExpr>() {
        let (function, options) = (Arc::new(call.fun().clone()), Arc::new(call.config_options().clone()));
        Ok(Arc::new(ScalarFunctionExpr::new(call.name(), function, call.args().to_vec(), field, options)))
    } else {
        internal_err!("an expression of a task has a field that it cannot declare")
    }
}
