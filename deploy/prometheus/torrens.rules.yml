# Alerts for one Torrens cluster. docs/on-call/runbook.md has an entry for each.
# Expiry is compared with the clock of Prometheus, because a replica's own clock may be wrong.
groups:
  - name: torrens
    rules:
      - alert: TorrensReplicaDown
        expr: up{job="torrens"} == 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "Replica {{ $labels.instance }} is down"
          description: "Read the log, correct the fault and start the service."
      - alert: TorrensNotReady
        expr: torrens_ready == 0 or (up{job="torrens"} == 1 unless torrens_ready)
        for: 10m
        labels: { severity: page }
        annotations:
          summary: "Replica {{ $labels.instance }} is running but not ready"
          description: "Read the reason from /readyz. Wait if a job is advancing; otherwise restore the peer links."
      - alert: TorrensReplicaBehind
        expr: scalar(max(torrens_abcast_height)) - torrens_abcast_height > 200
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Replica {{ $labels.instance }} is {{ $value }} commits behind"
          description: "It catches up automatically. If the gap grows, find the bottleneck."
      - alert: TorrensLinkDown
        expr: torrens_peers - torrens_peers_up > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "Replica {{ $labels.instance }} cannot reach {{ $value }} peers"
          description: "Start the peer, or allow the peer port in both directions."
      - alert: TorrensOrderingStalled
        expr: torrens_ordering_stalled_seconds > 60
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "Consensus is stalled on {{ $labels.instance }}"
          description: "Restore replicas and links until n - f are connected. Consensus resumes automatically."
      - alert: TorrensSigningStalled
        expr: torrens_signing_stalled_seconds > 300
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "Signing is stalled on {{ $labels.instance }}"
          description: "Resolve any consensus stall first, then check CPU load and the logs of all replicas."
      - alert: TorrensHeartbeatOverdue
        expr: time() - torrens_zone_heartbeat_due_seconds > 60
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "The heartbeat of {{ $labels.zone }} on {{ $labels.instance }} is {{ $value | humanizeDuration }} overdue"
          description: "If one replica lags, check its links. If all lag, check the quorum and the clocks."
      - alert: TorrensClockOff
        expr: abs(torrens_clock_seconds - timestamp(torrens_clock_seconds)) > 60
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}"
          description: "Restore time synchronization."
      - alert: TorrensClockRejected
        expr: torrens_clock_rejected_seconds > 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} is ignoring a clock jump of {{ $value | humanizeDuration }}"
          description: "Correct the clock. Restart the replica only if the clock is right."
      - alert: TorrensConsensusTimeAhead
        expr: torrens_agreed_time_seconds - time() > 60
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "Consensus time on {{ $labels.instance }} is {{ $value | humanizeDuration }} in the future"
          description: "Correct all clocks, then set consensus time back with `torrens proposal new recover-time`."
      - alert: TorrensSignaturesNotYetValid
        expr: torrens_zone_signed_from_seconds - time() > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "RRSIGs of {{ $labels.zone }} are not valid for another {{ $value | humanizeDuration }}"
          description: "Confirm it from a host with a correct clock, then follow TorrensConsensusTimeAhead."
      - alert: TorrensResigningOverdue
        expr: torrens_zone_signed_until_seconds - time() < torrens_zone_signature_margin_seconds
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "Re-signing of {{ $labels.zone }} is overdue on {{ $labels.instance }}"
          description: "Resolve the stall. The signatures closest to expiry are renewed first."
      - alert: TorrensSignaturesEndSoon
        expr: >-
          torrens_zone_signed_until_seconds - time() < 86400
          unless torrens_zone_signed_until_seconds - time() >= torrens_zone_signature_margin_seconds
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "RRSIGs of {{ $labels.zone }} on {{ $labels.instance }} have {{ $value | humanizeDuration }} left"
          description: "Restore the quorum. If only one replica is affected and cannot be reconnected, stop it so that resolvers use the others."
      - alert: TorrensCaExpiresSoon
        expr: >-
          torrens_certificate_not_after_seconds{certificate!="tls"} - time() < 365 * 86400
          unless torrens_certificate_not_after_seconds - time()
          >= (torrens_certificate_not_after_seconds - torrens_certificate_not_before_seconds) / 3
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "The {{ $labels.certificate }} certificate has {{ $value | humanizeDuration }} left"
          description: "Propose roll-issuer for the issuing CA or the TSA, or renew the outside chain. For a root, introduce a new one and then retire it."
      - alert: TorrensCaExpiryImminent
        expr: >-
          torrens_certificate_not_after_seconds{certificate!="tls"} - time() < 60 * 86400
          unless torrens_certificate_not_after_seconds - time()
          >= (torrens_certificate_not_after_seconds - torrens_certificate_not_before_seconds) / 6
        for: 15m
        labels: { severity: page }
        annotations:
          summary: "The {{ $labels.certificate }} certificate has only {{ $value | humanizeDuration }} left"
          description: "Follow TorrensCaExpiresSoon now."
      - alert: TorrensCertificateNotYetValid
        expr: torrens_certificate_not_before_seconds - time() > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} is not valid yet"
          description: "Correct the clock. Replace an affected TLS certificate."
      - alert: TorrensCrlExpiresSoon
        expr: torrens_crl_next_update_seconds - time() < 86400
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "The {{ $labels.issuer }} CRL on {{ $labels.instance }} has {{ $value | humanizeDuration }} left"
          description: "For the issuing CA, restore the quorum. For the root, follow TorrensRootCrlExpiresSoon now."
      - alert: TorrensCrlUnusable
        expr: >-
          torrens_crl_this_update_seconds > time()
          or (torrens_crl_required == 1 unless ignoring (issuer) torrens_crl_this_update_seconds{issuer="issuing"})
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "The CRL on {{ $labels.instance }} is missing or not valid yet"
          description: "Follow TorrensSigningStalled or TorrensConsensusTimeAhead."
      - alert: TorrensRootCrlExpiresSoon
        expr: torrens_crl_next_update_seconds{issuer="root"} - time() < 60 * 86400
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "A root CA's CRL has {{ $value | humanizeDuration }} left"
          description: "Sign a new CRL with the offline root shares."
      - alert: TorrensRootCrlOutdated
        expr: torrens_root_crl_outdated == 1
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "A root CA's CRL is missing or does not list a revoked issuing CA"
          description: "Sign a new CRL with the offline root shares."
      - alert: TorrensIssuerPending
        expr: torrens_issuer_pending == 1
        for: 1d
        labels: { severity: ticket }
        annotations:
          summary: "An issuing CA has been pending for a day"
          description: "Run `torrens status` to see what it waits for."
      - alert: TorrensNoIssuer
        expr: torrens_issuer_active == 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "The cluster has no active issuing CA"
          description: "Propose roll-issuer and sign the new issuer with the offline root shares."
      - alert: TorrensSignerSuspended
        expr: torrens_ecdsa_suspended == 1
        labels: { severity: page }
        annotations:
          summary: "Replica {{ $labels.replica }} is suspended from ECDSA signing for cheating"
          description: "Contact that replica's operator, who should treat the machine as compromised."
      - alert: TorrensTlsCertificateExpiresSoon
        expr: >-
          torrens_certificate_not_after_seconds{certificate="tls"} - time()
          < (torrens_certificate_not_after_seconds - torrens_certificate_not_before_seconds) / 6
        for: 15m
        labels: { severity: page }
        annotations:
          summary: "The TLS certificate of {{ $labels.instance }} has {{ $value | humanizeDuration }} left"
          description: "Follow TorrensTlsRenewalFailing, or renew the certificate that replica.toml names."
      - alert: TorrensTlsCertificateMissing
        expr: torrens_tls_certificate_loaded == 0
        for: 10m
        labels: { severity: page }
        annotations:
          summary: "Replica {{ $labels.instance }} has no usable TLS certificate"
          description: "Follow TorrensTlsRenewalFailing, or correct the file that the log names."
      - alert: TorrensTlsRenewalFailing
        expr: torrens_tls_renewal_failing == 1
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "Replica {{ $labels.instance }} cannot obtain or renew a TLS certificate"
          description: "`torrens status` and the replica's log give the reason."
      - alert: TorrensParentDsPending
        expr: torrens_zone_parent_wait_seconds > 3 * 86400
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.zone }} is waiting for its parent to change the DS records"
          description: "Run `torrens status`, and give the parent only the records that it asks for."
      - alert: TorrensDelegationBroken
        expr: torrens_findings{kind=~"parent-ds|introduction", result="failed"} > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "Validating resolvers reject {{ $labels.zone }}"
          description: "Run `torrens status`, and give the parent only the records that it asks for."
      - alert: TorrensDelegationAtRisk
        expr: torrens_findings{kind=~"parent-ds|introduction", result="warning"} > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.zone }} needs a new DS record soon"
          description: "Run `torrens status`, and give the parent only the records that it asks for."
      - alert: TorrensRootHoldersLow
        expr: torrens_findings{kind="root-holders"} > 0
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "A root CA has no spare holder"
          description: "Pass the root to the current members, or replace it."
      - alert: TorrensPrimaryUnreachable
        expr: torrens_primary_up == 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "Replica {{ $labels.instance }} cannot poll the primary of {{ $labels.zone }}"
          description: "Restore access to the primary. The replica retries every 30 seconds."
      - alert: TorrensPrimarySerialRegressed
        expr: torrens_primary_serial_regressed == 1
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "The serial of {{ $labels.zone }} went backwards on its primary"
          description: "Verify the content on the primary, then raise its serial or accept it with `torrens proposal new reset-serial`."
      - alert: TorrensPrimaryVersionNotAdopted
        expr: torrens_primary_version_rejected == 1 or (torrens_primary_unadopted_seconds > 300 unless torrens_primary_version_held == 1)
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "The latest version of {{ $labels.zone }} has not been adopted"
          description: "Correct the cause that `torrens status` names, then raise the serial."
      - alert: TorrensPrimaryVersionHeld
        expr: torrens_primary_version_held == 1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "A version of {{ $labels.zone }} from its primary is held"
          description: "`torrens status` gives the reason. Correct the zone on the primary, or release the version by proposal."
      - alert: TorrensPrimaryNotConfigured
        expr: torrens_primary_configured == 0 unless on (job, zone) torrens_primary_configured == 1
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "No monitored replica polls a primary for {{ $labels.zone }}"
          description: "Add the table on at least f + 1 replicas and restart them one at a time."
      - alert: TorrensOverloaded
        expr: rate(torrens_rejections_total{limit=~"core_queue|operation_pool|updates_in_flight"}[5m]) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "Replica {{ $labels.instance }} keeps rejecting work at {{ $labels.limit }}"
          description: "Resolve any stall, then slow down bulk clients or add CPU capacity."
      - alert: TorrensLogLimited
        expr: torrens_findings{kind="log-limited"} > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "The consensus log of replica {{ $labels.instance }} has reached its limit on disk space"
          description: "Auditors that are off can get a gap. Raise `log_mib` or lower `log_days`, and check the free space."
      - alert: TorrensDiskFillingUp
        expr: torrens_disk_full_in_seconds < 7 * 86400
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "The disk of replica {{ $labels.instance }} will be full in {{ $value | humanizeDuration }}"
          description: "Find what is growing, and free space or enlarge the file system."
      - alert: TorrensDiskNearlyFull
        expr: torrens_disk_free_bytes < 1024 * 1024 * 1024
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "Replica {{ $labels.instance }} has {{ $value | humanize1024 }}B of disk space left"
          description: "Free space or enlarge the file system. Do not delete files inside the database directory."
      - alert: TorrensDiskFull
        expr: torrens_disk_full > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "Replica {{ $labels.instance }} is paused because its disk is full"
          description: "Free at least 64 MiB. The replica still answers DNS queries, and resumes by itself."
      - alert: TorrensHalted
        expr: torrens_halted_height >= 0
        labels: { severity: page }
        annotations:
          summary: "Replica {{ $labels.instance }} has halted at height {{ $value | printf \"%.0f\" }}: {{ $labels.cause }}"
          description: "Keep the replica running and its data in place. Report the fault, and install a corrected release."
      - alert: TorrensKeySharesUnavailable
        expr: torrens_share_store_failing + torrens_key_shares_missing + torrens_keys_generating > 0
        for: 15m
        labels: { severity: page }
        annotations:
          summary: "Replica {{ $labels.instance }} cannot store or obtain a key share"
          description: "Check that the directory `shares` of each replica is writable and that its disk has free space."
      - alert: TorrensBackupStale
        expr: torrens_backup_stale > 0
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "Replica {{ $labels.instance }} has no current backup"
          description: "Check that torrens-backup.timer is enabled, and read `journalctl -u torrens-backup`."
      - alert: TorrensEpochChangeFailed
        expr: torrens_epoch_changing + torrens_epoch_change_failed > 0
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "Replica {{ $labels.instance }} reports an epoch change that expired or is not completing"
          description: "Run `torrens status` to see which members it waits for."
      - alert: TorrensSharesNotErased
        expr: torrens_shares_unerased > 0
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "Replica {{ $labels.instance }} has superseded key shares in secrets.key"
          description: "Run `torrens operator erase-shares --key-copy DIR` on that machine."
      - alert: TorrensDiverged
        expr: torrens_findings{kind="divergence", result="failed"} > 0
        labels: { severity: page }
        annotations:
          summary: "Replica {{ $labels.instance }} has diverged from the cluster and stopped answering"
          description: "Start it once with --lost-disk."
      - alert: TorrensHistoryConflict
        expr: torrens_findings{kind="divergence", result="warning"} > 0
        labels: { severity: page }
        annotations:
          summary: "Replica {{ $labels.instance }} has paused, because other members have a conflicting history"
          description: "Start all members. If no history has a quorum, agree on one, and start the other replicas once with --lost-disk."
      - alert: TorrensProposalWaiting
        expr: torrens_proposals_awaiting_approval > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "A proposal awaits the operator of {{ $labels.instance }}"
          description: "Run `torrens proposal review` on that replica."
      - alert: TorrensImpersonation
        expr: torrens_findings{kind="impersonation"} > 0
        labels: { severity: page }
        annotations:
          summary: "Somebody else has enrolled, asked to rejoin, or announced or disputed keys, in the name of replica {{ $labels.instance }}"
          description: "Replace the member, unless a second instance ran or its directory was rolled back to a snapshot."
      - alert: TorrensMisbehaviour
        expr: delta(torrens_misbehaviour[1h]) > 0 or (torrens_misbehaviour unless torrens_misbehaviour offset 1h)
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} reports a protocol violation by replica {{ $labels.replica }}"
          description: "Save the evidence and contact the accused replica's operator, who should stop any second instance."
