# What `greylag simulate` runs without --topology: two sites, and a restricted edge behind a shop's firewall.
nodes:
  - { name: a1, site: a }
  - { name: b1, site: b, set: { audit.mode: strict } }
  - { name: a2, site: a }
  - { name: b2, site: b }
  - { name: till, site: shop, roles: [edge:shop], outbound_only: true }

links:
  - { between: [a, b], latency_ms: 5, bandwidth_mbit: 1000 }
  - { between: [shop, "*"], latency_ms: 20, loss: 0.002, bandwidth_mbit: 20 }

documents: |
  { kind: Source, name: orders, connector: postgres, labels: { site: b }, replicas: 2 }
  ---
  { kind: Source, name: lake, connector: delta, replicas: 2 }
  ---
  { kind: Source, name: shop, connector: files, labels: { site: shop } }
  ---
  { kind: Source, name: marts, connector: delta, options: { writable: true }, replicas: 2 }
  ---
  { kind: Attribute, name: region, type: text }
  ---
  { kind: Tag, name: personal, on: [{ tables: lake.main.customers, columns: name }] }
  ---
  kind: Policy
  name: analysts-see-their-region
  text: |
    @tables("orders.*.*, lake.*.*, shop.*.*")
    permit (principal in Role::"analyst", action == Action::"select", resource is Row)
    when { principal has region && resource has region && resource.region == principal.region };
  ---
  kind: Policy
  name: analysts-see-no-names
  text: |
    @mask("hash")
    forbid (principal in Role::"analyst", action == Action::"select", resource is Column in Tag::"personal");

tables:
  orders.public.orders:
    rows: 1500
    key: id
    columns: { id: integer, customer: integer, region: text, total: "decimal(12,2)" }
    values: { region: [north, south, west] }
  lake.main.customers:
    rows: 500
    key: id
    columns: { id: integer, name: text, region: text }
    values: { region: [north, south, west] }
  shop.main.sales:
    rows: 1000
    key: id
    columns: { id: integer, region: text, total: "decimal(12,2)" }
    values: { region: [north, south, west] }

principals:
  analyst: { roles: [analyst], attributes: { region: north } }
  guest: {}

statements:
  - { name: orders by key, sql: "SELECT id, total FROM orders ORDER BY id", compare: order }
  - { name: all orders, sql: "SELECT id, total FROM orders" }
  - { name: all sales, sql: "SELECT id, total FROM sales" }
  - { name: masked customers, sql: "SELECT * FROM customers", as: analyst }
  - { name: denied, sql: "SELECT * FROM orders", as: guest }
  - name: revenue by customer
    as: analyst
    sql: SELECT c.name, count(*), sum(o.total) FROM orders o JOIN customers c ON o.customer = c.id GROUP BY c.name
  - name: orders above average
    sql: SELECT id FROM orders WHERE total > (SELECT avg(total) FROM orders)
  - name: all sites
    partial_results: true
    sql: SELECT region, sum(total) FROM (SELECT region, total FROM orders UNION ALL SELECT region, total FROM sales) t GROUP BY region
