"""The forgery table: whatever a replica or the network sends, `getent` returns signed data or fails.

`table` lists the questions and the forgeries, `proxy` applies them to the replicas' responses, `internet` serves a signed
root and the delegated zones, and `scenario` judges each resolver configuration.

`leases` lists hostile DHCP leases, which `router` hands to the `dhcp_clients`, and `roaming` judges the lookups under each.
`runs` lists the machines. Run them with `.ci/run 'forgery-*'`.
"""
