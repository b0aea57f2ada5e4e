kind: Attribute
name: deleted
type: integer
---
kind: Source
name: deleted
connector: files
options: { path: /proc/self/cwd/data }
labels: { site: centre }
---
kind: Tag
name: deleted
on:
  - { tables: clinic.main.people, columns: id }
---
kind: Policy
name: deleted
text: forbid (principal in Role::"analyst", action, resource);
---
kind: Quota
organisation: deleted
period: hour
credits: 1
