//! Spans of distributed traces. Each node hands its own to an exporter when they end. A node that is killed loses its
//! open ones, so the node that receives the rows of an attempt has a span of it too.
//!
//! Spans are made by hand, not from the log's spans: only listed attributes can leave a node, and a statement that is
//! not traced allocates nothing.
//!
//! INVARIANT: no span has a literal of a statement, a join key, a value of a row, or the message of an error.

use std::{
    sync::{Arc, OnceLock},
    time::SystemTime,
};

use greylag_protocol::{ErrorCode, TraceId, trace::TraceParent};

/// Characters of a text in a span.
const TEXT_CHARS_MAX: usize = 4_000;

/// Takes spans without waiting, and drops those for which it has no room.
pub trait SpanExporter: Send + Sync + 'static {
    fn export(&self, span: SpanRecord);
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SpanKind {
    /// Works for a client or another node.
    Server,
    /// Waits for another node or a source.
    Client,
    Internal,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SpanValue {
    Text(String),
    Count(u64),
}

#[derive(Debug, Clone)]
pub struct SpanRecord {
    pub name: &'static str,
    pub kind: SpanKind,
    /// Its trace and its own id.
    pub own: TraceParent,
    pub parent: Option<u64>,
    pub started: SystemTime,
    pub attributes: Vec<(&'static str, SpanValue)>,
    pub error: Option<ErrorCode>,
}

/// One per node. Without an exporter it reads neither clock nor entropy.
#[derive(Default)]
pub struct Tracer(OnceLock<(Arc<dyn SpanExporter>, u32)>);

impl Tracer {
    /// Of the statements whose client sends no parent, one in `sample_one_in` is traced; none for 0.
    pub fn export_to(&self, exporter: Arc<dyn SpanExporter>, sample_one_in: u32) {
        self.0.get_or_init(|| (exporter, sample_one_in));
    }

    /// The span of a client's call, which begins a trace unless the client has one.
    pub fn begin_call(&self, name: &'static str, parent: Option<TraceParent>) -> Span {
        match (self.0.get(), parent) {
            (Some((exporter, one_in @ 1..)), None) if rand::random_ratio(1, *one_in) => {
                Span::open(exporter, name, SpanKind::Server, TraceId(rand::random::<u128>().max(1)), None)
            }
            _ => self.begin(name, SpanKind::Server, parent),
        }
    }

    /// A span that is recorded if its parent is.
    pub fn begin(&self, name: &'static str, kind: SpanKind, parent: Option<TraceParent>) -> Span {
        match (self.0.get(), parent.filter(|parent| parent.is_sampled)) {
            (Some((exporter, _)), Some(parent)) => Span::open(exporter, name, kind, parent.trace, Some(parent.span)),
            (_, parent) => Span { context: parent, open: None },
        }
    }
}

/// Ends when it is dropped.
#[derive(Default)]
pub struct Span {
    context: Option<TraceParent>,
    open: Option<Box<(Arc<dyn SpanExporter>, SpanRecord)>>,
}

impl Span {
    fn open(
        exporter: &Arc<dyn SpanExporter>,
        name: &'static str,
        kind: SpanKind,
        trace: TraceId,
        parent: Option<u64>,
    ) -> Self {
        let own = TraceParent { trace, span: rand::random::<u64>().max(1), is_sampled: true };
        let record =
            SpanRecord { name, kind, own, parent, started: SystemTime::now(), attributes: Vec::new(), error: None };
        Self { context: Some(own), open: Some(Box::new((exporter.clone(), record))) }
    }

    /// The parent of the spans below it. A node that exports nothing passes on the one that it got.
    pub fn get_context(&self) -> Option<TraceParent> {
        self.context
    }

    pub fn is_recorded(&self) -> bool {
        self.open.is_some()
    }

    pub fn set_text(&mut self, key: &'static str, text: impl std::fmt::Display) {
        if let Some(open) = &mut self.open {
            open.1.attributes.push((key, SpanValue::Text(text.to_string().chars().take(TEXT_CHARS_MAX).collect())));
        }
    }

    pub fn set_count(&mut self, key: &'static str, count: u64) {
        if let Some(open) = &mut self.open {
            open.1.attributes.push((key, SpanValue::Count(count)));
        }
    }

    pub fn fail(&mut self, code: ErrorCode) {
        if let Some(open) = &mut self.open {
            open.1.error = Some(code);
        }
    }
}

impl Drop for Span {
    fn drop(&mut self) {
        if let Some(open) = self.open.take() {
            let (exporter, record) = *open;
            exporter.export(record);
        }
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;

    impl SpanExporter for Mutex<Vec<SpanRecord>> {
        fn export(&self, span: SpanRecord) {
            self.lock().push(span);
        }
    }

    #[test]
    fn the_client_decides_whether_a_call_is_traced_and_otherwise_the_node() {
        let parent = |is_sampled| Some(TraceParent { trace: TraceId(7), span: 9, is_sampled });
        for (one_in, parent, spans) in [(1, None, 2), (0, None, 0), (0, parent(true), 2), (1, parent(false), 0)] {
            let (tracer, ended) = (Tracer::default(), Arc::new(Mutex::new(Vec::new())));
            tracer.export_to(ended.clone(), one_in);
            let call = tracer.begin_call("call", parent);
            drop((tracer.begin("step", SpanKind::Internal, call.get_context()), call));
            let ended = ended.lock();
            assert_eq!(ended.len(), spans, "{one_in} {parent:?}");
            if let [step, call] = &ended[..] {
                assert_eq!((step.own.trace, step.parent), (call.own.trace, Some(call.own.span)));
                assert_eq!(call.parent, parent.map(|parent| parent.span));
            }
        }
        assert_eq!(Tracer::default().begin_call("call", parent(true)).get_context(), parent(true));
    }
}
