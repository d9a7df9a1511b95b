"""The forgery table: whatever a replica or the network sends, `getent` returns signed data or fails.

`table` lists the questions and the forgeries, `proxy` applies them to the replicas' responses, `internet` serves a signed
root and the delegated zones, and `scenario` judges each resolver configuration. Run it with `make forgery`.
"""
