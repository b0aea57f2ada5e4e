kind: View
name: wards
description: Who is on which ward
sql: SELECT id, ward FROM clinic.main.people
measures: { people: count(*) }
