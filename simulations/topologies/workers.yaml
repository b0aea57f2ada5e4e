# Three coordinators, two machines that only compute, and pools. The slow link makes tasks last long enough for faults
# to meet them in every stage.
nodes:
  - { name: a1, site: a }
  - { name: a2, site: a }
  - { name: b1, site: b }
  - { name: w1, site: a, roles: [worker], labels: { tier: batch } }
  - { name: w2, site: b, roles: [worker], labels: { tier: batch } }

links:
  - { between: [a, b], latency_ms: 20, bandwidth_mbit: 100 }

documents: |
  { kind: Source, name: orders, connector: postgres, replicas: 2 }
  ---
  { kind: Source, name: lake, connector: delta, replicas: 3 }
  ---
  { kind: Pool, name: all, running_statements_max: 2, memory_bytes_max: 268435456, rules: [{}] }
  ---
  { kind: Pool, name: all.batch, labels: { tier: batch }, running_statements_max: 1, rules: [{ role: analyst }] }
  ---
  { kind: Attribute, name: region, type: text }
  ---
  kind: Policy
  name: analysts-see-their-region
  text: |
    @tables("orders.*.*, lake.*.*")
    permit (principal in Role::"analyst", action == Action::"select", resource is Row)
    when { principal has region && resource has region && resource.region == principal.region };

tables:
  orders.public.orders:
    rows: 1000
    key: id
    columns: { id: integer, customer: integer, region: text, total: "decimal(12,2)" }
    values: { region: [north, south, west] }
  lake.main.customers:
    rows: 300
    key: id
    columns: { id: integer, name: text, region: text }
    values: { region: [north, south, west] }

principals:
  analyst: { roles: [analyst], attributes: { region: north } }

statements:
  - name: revenue by customer
    as: analyst
    sql: SELECT c.name, count(*), sum(o.total) FROM orders o JOIN customers c ON o.customer = c.id GROUP BY c.name
  - name: customers by their number of orders
    sql: |
      SELECT n, count(*)
      FROM (SELECT c.id, count(o.id) AS n FROM customers c LEFT JOIN orders o ON o.customer = c.id GROUP BY c.id) t
      GROUP BY n
  - name: first order of each customer
    sql: |
      SELECT id FROM (SELECT id, row_number() OVER (PARTITION BY customer ORDER BY id) AS n FROM orders) t WHERE n = 1
