kind: Governance
environment: production
utc_offset: "+01:00"
weights: { clinic: 3 }
---
kind: Attribute
name: ward
type: text
---
kind: Source
name: clinic
connector: files
options: { path: /proc/self/cwd/data }
labels: { site: centre }
---
kind: Tag
name: name
on:
  - { tables: "*.main.people", columns: name }
---
kind: Policy
name: no-ssn
text: >-
  forbid (principal in Role::"analyst", action, resource == Column::"clinic.main.people.ssn");
---
kind: Quota
organisation: clinic
period: month
credits: 1000
---
kind: Quota
organisation: clinic
agent: planner
period: day
credits: 2.5
