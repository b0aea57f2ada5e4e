# Each rule fires for the series called `bad`, and not for those called `good`.
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="greylag",instance="bad"}', values: '0x20' }
      - { series: 'up{job="greylag",instance="good"}', values: '1x20' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="GreylagNodeDown",alertstate="firing"})
        eval_time: 18m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'greylag_audit_records_total{instance="bad",outcome="refused"}', values: '0+1x20' }
      - { series: 'greylag_audit_records_total{instance="good",outcome="written"}', values: '0+9x20' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="GreylagAuditRefuses",alertstate="firing"})
        eval_time: 18m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'greylag_statements_total{instance="bad",outcome="failed",code="GL3002"}', values: '0+1x20' }
      - { series: 'greylag_statements_total{instance="bad",outcome="done"}', values: '0+9x20' }
      - { series: 'greylag_statements_total{instance="good",outcome="failed",code="GL1001"}', values: '0+9x20' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="GreylagStatementsFail",alertstate="firing"})
        eval_time: 18m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'greylag_subquery_attempts_total{source="bad",outcome="failed"}', values: '0+1x20' }
      - { series: 'greylag_subquery_attempts_total{source="good",outcome="failed"}', values: '0+1x20' }
      - { series: 'greylag_subquery_attempts_total{source="good",outcome="done"}', values: '0+9x20' }
    promql_expr_test:
      - expr: count by (source) (ALERTS{alertname="GreylagSourceFails",alertstate="firing"})
        eval_time: 18m
        exp_samples: [{ labels: '{source="bad"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'greylag_step_seconds_bucket{instance="bad",step="admission",le="5"}', values: '0+1x20' }
      - { series: 'greylag_step_seconds_bucket{instance="bad",step="admission",le="30"}', values: '0+9x20' }
      - { series: 'greylag_step_seconds_bucket{instance="bad",step="admission",le="+Inf"}', values: '0+9x20' }
      - { series: 'greylag_step_seconds_bucket{instance="good",step="admission",le="5"}', values: '0+9x20' }
      - { series: 'greylag_step_seconds_bucket{instance="good",step="admission",le="+Inf"}', values: '0+9x20' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="GreylagStatementsWait",alertstate="firing"})
        eval_time: 18m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'greylag_bound_refused{instance="bad",name="limits.queue_statements_max"}', values: '0+1x20' }
      - { series: 'greylag_bound_refused{instance="good",name="limits.queue_statements_max"}', values: '7x20' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="GreylagLimitRefuses",alertstate="firing"})
        eval_time: 18m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'greylag_restarts_total{instance="bad",of="actor"}', values: '0+1x20' }
      - { series: 'greylag_restarts_total{instance="good",of="query"}', values: '0+1x20' }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="GreylagActorsRestart",alertstate="firing"})
        eval_time: 18m
        exp_samples: [{ labels: '{instance="bad"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'greylag_agent_errors_total{organisation="a",agent="bad"}', values: '0+90x20' }
      - { series: 'greylag_agent_errors_total{organisation="a",agent="good"}', values: '0+9x20' }
    promql_expr_test:
      - expr: count by (agent) (ALERTS{alertname="GreylagAgentFails",alertstate="firing"})
        eval_time: 18m
        exp_samples: [{ labels: '{agent="bad"}', value: 1 }]
  - name: a source that gets no attempts any more
    interval: 1m
    input_series:
      - { series: 'greylag_subquery_attempts_total{source="bad",outcome="done"}', values: '7x20' }
      - { series: 'greylag_source_status{source="bad",status="unreachable"}', values: '1x20' }
      - { series: 'greylag_subquery_attempts_total{source="good",outcome="failed"}', values: '7x20' }
      - { series: 'greylag_source_status{source="good",status="ready"}', values: '1x20' }
      - { series: 'greylag_source_status{source="good",status="unreachable"}', values: '0x20' }
    promql_expr_test:
      - expr: count by (source) (ALERTS{alertname="GreylagSourceFails",alertstate="firing"})
        eval_time: 18m
        exp_samples: [{ labels: '{source="bad"}', value: 1 }]
  - name: a problem that lasts, but neither a short one nor a notice
    interval: 1m
    input_series:
      - { series: 'greylag_problems{instance="bad",kind="no_majority"}', values: '1x20' }
      - { series: 'greylag_problems{instance="good",kind="no_majority"}', values: '0x20' }
      - { series: 'greylag_problems{instance="good",kind="node_down"}', values: '0x15 1x4' }
      - { series: 'greylag_problems{instance="good",kind="weak_spread"}', values: '1x20' }
    promql_expr_test:
      - expr: count by (instance, alertname) (ALERTS{alertstate="firing"})
        eval_time: 18m
        exp_samples: [{ labels: '{instance="bad",alertname="GreylagNoMajority"}', value: 1 }]
