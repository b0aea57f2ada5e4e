# Alert rules for Prometheus, whose job for the nodes is called `greylag`. `promtool test rules alerts_test.yml` tests them.
groups:
  - name: greylag
    rules:
      - alert: GreylagNodeDown
        expr: >-
          up{job="greylag"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "See `greylag status` and the node's log."
      - alert: GreylagNoMajority
        expr: >-
          max by (instance, kind) (greylag_problems{kind=~"no_majority|no_leader"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No majority confirms a leader to {{ $labels.instance }}"
          description: "Run `greylag status` at that node."
      - alert: GreylagNodeIsolated
        expr: >-
          max by (instance, kind) (greylag_problems{kind="isolated"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has no link to any other member"
          description: "Check its network, and whether the others run."
      - alert: GreylagRoleVacant
        expr: >-
          max by (kind) (greylag_problems{kind="role_vacant"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "No live node holds a role"
          description: "`greylag status` names it, and says what to do."
      - alert: GreylagDuplicateIdentity
        expr: >-
          max by (kind) (greylag_problems{kind="duplicate_identity"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Two processes have the identity of one member"
          description: "`greylag status` names it, and says what to do."
      - alert: GreylagMemberFails
        expr: >-
          max by (kind) (greylag_problems{kind=~"node_down|node_unreachable|node_stalled"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A member fails: {{ $labels.kind }}"
          description: "`greylag status` names it, and says what to do."
      - alert: GreylagDiskFails
        expr: >-
          max by (kind) (greylag_problems{kind=~"disk_full|slow_disk"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The disk of a member fails: {{ $labels.kind }}"
          description: "`greylag status` names it, and says what to do."
      - alert: GreylagLinkRelayed
        expr: >-
          max by (kind) (greylag_problems{kind="link_relayed"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Two members reach each other only through a third"
          description: "`greylag status` names them."
      - alert: GreylagCertificateEnds
        expr: >-
          max by (kind) (greylag_problems{kind=~"certificate_ending|certificate_expired|certificate_unusable"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A certificate is near its end, past it, or cannot be used: {{ $labels.kind }}"
          description: "`greylag status` names it, and says what to do."
      - alert: GreylagJobFails
        expr: >-
          max by (kind) (greylag_problems{kind=~"view_failed|view_behind|trigger_failed"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A materialized view or a trigger fails, or is late: {{ $labels.kind }}"
          description: "`greylag status` names it, and says what to do."
      - alert: GreylagContractBreached
        expr: >-
          max by (kind) (greylag_problems{kind=~"contract_breached|contract_unchecked"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A contract is breached or cannot be checked: {{ $labels.kind }}"
          description: "See system.contracts."
      - alert: GreylagGovernanceFlaw
        expr: >-
          max by (kind) (greylag_problems{kind="governance_flaw"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A policy, tag or shared view does not work as it was declared"
          description: "`greylag status` names it, and says what to do."
      - alert: GreylagAuditRefuses
        expr: >-
          increase(greylag_audit_records_total{outcome="refused"}[5m]) > 0
          or on (instance) greylag_problems{kind="audit_unavailable"} > 0
        for: 0m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reports an audit log that cannot be written, so statements are refused"
          description: "`greylag status` names the node. Check its disk."
      - alert: GreylagStatementsFail
        expr: >-
          sum by (instance) (rate(greylag_statements_total{outcome="failed",code=~"GL(2004|3...|4...|9...)"}[5m]))
          / sum by (instance) (rate(greylag_statements_total[5m])) > 0.05
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Sources or the mesh fail more than 5 % of the statements at {{ $labels.instance }}"
          description: "See `error` in system.queries, and system.sources."
      # A source without an edge gets no attempts, so its status counts too.
      - alert: GreylagSourceFails
        expr: >-
          max by (source) (greylag_source_status{status!~"ready|pending"}) > 0
          or
          sum by (source) (rate(greylag_subquery_attempts_total{outcome="failed"}[5m]))
          / sum by (source) (rate(greylag_subquery_attempts_total[5m])) > 0.2
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Source {{ $labels.source }} is not ready, or more than a fifth of the attempts at it fail"
          description: "Retries may still hide it from clients. See `greylag status` and system.circuits."
      - alert: GreylagStatementsWait
        expr: >-
          histogram_quantile(0.95, sum by (instance, le) (rate(greylag_step_seconds_bucket{step="admission"}[5m]))) > 5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Statements wait more than 5 s to begin at {{ $labels.instance }}"
          description: "Add nodes, or raise `limits.running_statements_max` or the rate of a quota."
      - alert: GreylagLimitRefuses
        expr: >-
          delta(greylag_bound_refused{name=~"limits.(queue_statements|gateway_connections|request_bytes|spill_bytes)_max"}[5m]) > 0
        for: 0m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has reached {{ $labels.name }}"
          description: "See system.bounds."
      - alert: GreylagActorsRestart
        expr: >-
          increase(greylag_restarts_total{of="actor"}[10m]) > 5
        for: 0m
        labels: { severity: warning }
        annotations:
          summary: "Actors of {{ $labels.instance }} keep restarting"
          description: "See system.actors and the node's log."
      - alert: GreylagAgentFails
        expr: >-
          sum by (organisation, agent) (rate(greylag_agent_errors_total[5m])) > 1
        for: 10m
        labels: { severity: info }
        annotations:
          summary: "Agent {{ $labels.agent }} of {{ $labels.organisation }} fails more than once a second"
          description: "It may be in a loop. See its records in system.audit."
