# The dashboard that every mesh has. To change it, edit a copy and apply that.
kind: Dashboard
name: mesh
title: The mesh
description: Statements, nodes and sources in the last hour.
panels:
  - title: Nodes up
    chart: number
    width: 3
    sql: SELECT count(*) FILTER (WHERE status = 'up') || ' of ' || count(*) AS nodes FROM system.nodes
  - title: Sources ready
    chart: number
    width: 3
    sql: SELECT count(*) FILTER (WHERE status = 'ready') || ' of ' || count(*) AS sources FROM system.sources
  - title: Statements
    chart: number
    width: 3
    sql: |
      SELECT coalesce(sum(statements), 0) AS statements
      FROM system.load_history WHERE at > now() - interval '1 hour'
  - title: Failed
    chart: number
    width: 3
    sql: |
      SELECT coalesce(sum(failed), 0) AS failed
      FROM system.load_history WHERE at > now() - interval '1 hour'
  - title: Statements a minute
    chart: bar
    sql: |
      SELECT date_trunc('minute', at) AS minute, sum(statements - failed) AS others, sum(failed) AS failed
      FROM system.load_history WHERE at > now() - interval '1 hour'
      GROUP BY 1 ORDER BY 1
  - title: Processor, in cores
    chart: line
    sql: |
      SELECT at, coalesce(n.name, l.node) AS node, cpu_ms::float8 / interval_ms AS cores
      FROM system.load_history l LEFT JOIN system.nodes n ON n.id = l.node
      WHERE at > now() - interval '1 hour' AND interval_ms > 0
      ORDER BY 1, 2
  - title: Memory, in MiB
    chart: line
    sql: |
      SELECT at, coalesce(n.name, l.node) AS node, memory_bytes::float8 / 1048576 AS mib
      FROM system.load_history l LEFT JOIN system.nodes n ON n.id = l.node
      WHERE at > now() - interval '1 hour'
      ORDER BY 1, 2
  - title: Rows read from each source, in the last 10 minutes
    chart: bar
    sql: |
      SELECT source, sum(rows) AS rows
      FROM system.subquery_history WHERE started > now() - interval '10 minutes'
      GROUP BY 1 ORDER BY 2 DESC
  - title: Credits by organisation
    chart: bar
    sql: |
      SELECT coalesce(nullif(organisation, ''), '(none)') AS organisation, sum(microcredits)::float8 / 1e6 AS credits
      FROM system.usage_history WHERE since > now() - interval '1 hour'
      GROUP BY 1 ORDER BY 2 DESC
  - title: Limits that were reached
    chart: table
    sql: |
      SELECT n.name AS node, b.name, b.of, b.max, b.refused
      FROM system.bounds b JOIN system.nodes n ON n.id = b.node
      WHERE b.refused > 0 ORDER BY b.refused DESC
