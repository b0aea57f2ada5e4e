@id("own-ward")
@tables("*.main.people")
permit (principal in Role::"analyst", action in [Action::"select", Action::"describe"], resource)
when { !(resource is Row) || (resource has ward && principal has ward && resource.ward == principal.ward) };

@id("hashed-names")
@mask("hash")
forbid (principal in Role::"analyst", action == Action::"select", resource is Column in Tag::"name");
