# Run with `promtool test rules`. Time starts at 0. After an hour, each alert must fire for "bad" and not for "good".
rule_files: [torrens.rules.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - series: 'up{job="torrens", instance="bad"}'
        values: "0x60"
      - series: 'up{job="torrens", instance="good"}'
        values: "1x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensReplicaDown"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_ready{job="torrens", instance="bad"}'
        values: "0x60"
      - series: 'torrens_ready{job="torrens", instance="good"}'
        values: "1x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensNotReady"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'up{job="torrens", instance="bad"}'
        values: "1x60"
      - series: 'up{job="torrens", instance="good"}'
        values: "1x60"
      - series: 'torrens_ready{job="torrens", instance="good"}'
        values: "1x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensNotReady"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_abcast_height{job="torrens", instance="bad"}'
        values: "100x60"
      - series: 'torrens_abcast_height{job="torrens", instance="good"}'
        values: "400x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensReplicaBehind"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_peers{job="torrens", instance="bad"}'
        values: "3x60"
      - series: 'torrens_peers{job="torrens", instance="good"}'
        values: "3x60"
      - series: 'torrens_peers_up{job="torrens", instance="bad"}'
        values: "2x60"
      - series: 'torrens_peers_up{job="torrens", instance="good"}'
        values: "3x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensLinkDown"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_ordering_stalled_seconds{job="torrens", instance="bad"}'
        values: "61x60"
      - series: 'torrens_ordering_stalled_seconds{job="torrens", instance="good"}'
        values: "60x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensOrderingStalled"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_signing_stalled_seconds{job="torrens", instance="bad"}'
        values: "301x60"
      - series: 'torrens_signing_stalled_seconds{job="torrens", instance="good"}'
        values: "300x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensSigningStalled"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_zone_heartbeat_due_seconds{job="torrens", instance="bad", zone="example."}'
        values: "600x60"
      - series: 'torrens_zone_heartbeat_due_seconds{job="torrens", instance="good", zone="example."}'
        values: "600+60x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensHeartbeatOverdue"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_clock_seconds{job="torrens", instance="bad"}'
        values: "90+60x60"
      - series: 'torrens_clock_seconds{job="torrens", instance="good"}'
        values: "5+60x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensClockOff"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_agreed_time_seconds{job="torrens", instance="bad"}'
        values: "86400x60"
      - series: 'torrens_agreed_time_seconds{job="torrens", instance="good"}'
        values: "0x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensConsensusTimeAhead"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_zone_signed_from_seconds{job="torrens", instance="bad", zone="example."}'
        values: "86400x60"
      - series: 'torrens_zone_signed_from_seconds{job="torrens", instance="good", zone="example."}'
        values: "0x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensSignaturesNotYetValid"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_zone_signed_until_seconds{job="torrens", instance="bad", zone="example."}'
        values: "432000x60"
      - series: 'torrens_zone_signed_until_seconds{job="torrens", instance="good", zone="example."}'
        values: "518400x60"
      - series: 'torrens_zone_signature_margin_seconds{job="torrens", instance="bad", zone="example."}'
        values: "453600x60"
      - series: 'torrens_zone_signature_margin_seconds{job="torrens", instance="good", zone="example."}'
        values: "453600x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensResigningOverdue"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_zone_signed_until_seconds{job="torrens", instance="bad", zone="example."}'
        values: "86400x60"
      - series: 'torrens_zone_signed_until_seconds{job="torrens", instance="good", zone="example."}'
        values: "86400x60"
      - series: 'torrens_zone_signature_margin_seconds{job="torrens", instance="bad", zone="example."}'
        values: "453600x60"
      - series: 'torrens_zone_signature_margin_seconds{job="torrens", instance="good", zone="example."}'
        values: "7200x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensSignaturesEndSoon"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_zone_signed_until_seconds{job="torrens", instance="bad", zone="example."}'
        values: "86400x60"
      - series: 'torrens_zone_signed_until_seconds{job="torrens", instance="good", zone="example."}'
        values: "172800x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensSignaturesEndSoon"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_certificate_not_after_seconds{job="torrens", instance="bad", certificate="root"}'
        values: "31449600x60"
      - series: 'torrens_certificate_not_after_seconds{job="torrens", instance="good", certificate="root"}'
        values: "31622400x60"
      - series: 'torrens_certificate_not_after_seconds{job="torrens", instance="good", certificate="tls"}'
        values: "604800x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensCaExpiresSoon"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_certificate_not_after_seconds{job="torrens", instance="bad", certificate="issuing"}'
        values: "31449600x60"
      - series: 'torrens_certificate_not_after_seconds{job="torrens", instance="good", certificate="issuing"}'
        values: "31622400x60"
      - series: 'torrens_certificate_not_after_seconds{job="torrens", instance="good", certificate="tls"}'
        values: "604800x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensCaExpiresSoon"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_certificate_not_after_seconds{job="torrens", instance="bad", certificate="tsa"}'
        values: "31449600x60"
      - series: 'torrens_certificate_not_after_seconds{job="torrens", instance="good", certificate="tsa"}'
        values: "31622400x60"
      - series: 'torrens_certificate_not_after_seconds{job="torrens", instance="good", certificate="tls"}'
        values: "604800x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensCaExpiresSoon"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_certificate_not_after_seconds{job="torrens", instance="bad", certificate="issuing"}'
        values: "5097600x60"
      - series: 'torrens_certificate_not_after_seconds{job="torrens", instance="good", certificate="issuing"}'
        values: "5270400x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensCaExpiryImminent"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  # A chain of 365 days, with 121 and 123 left.
  - interval: 1m
    input_series:
      - series: 'torrens_certificate_not_before_seconds{job="torrens", instance="bad", certificate="issuing"}'
        values: "-21081600x60"
      - series: 'torrens_certificate_not_after_seconds{job="torrens", instance="bad", certificate="issuing"}'
        values: "10454400x60"
      - series: 'torrens_certificate_not_before_seconds{job="torrens", instance="good", certificate="issuing"}'
        values: "-20908800x60"
      - series: 'torrens_certificate_not_after_seconds{job="torrens", instance="good", certificate="issuing"}'
        values: "10627200x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensCaExpiresSoon"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  # A chain of 90 days, with 14 and 16 left.
  - interval: 1m
    input_series:
      - series: 'torrens_certificate_not_before_seconds{job="torrens", instance="bad", certificate="issuing"}'
        values: "-6566400x60"
      - series: 'torrens_certificate_not_after_seconds{job="torrens", instance="bad", certificate="issuing"}'
        values: "1209600x60"
      - series: 'torrens_certificate_not_before_seconds{job="torrens", instance="good", certificate="issuing"}'
        values: "-6393600x60"
      - series: 'torrens_certificate_not_after_seconds{job="torrens", instance="good", certificate="issuing"}'
        values: "1382400x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensCaExpiryImminent"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_certificate_not_before_seconds{job="torrens", instance="bad", certificate="tls"}'
        values: "86400x60"
      - series: 'torrens_certificate_not_before_seconds{job="torrens", instance="good", certificate="tls"}'
        values: "0x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensCertificateNotYetValid"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_crl_next_update_seconds{job="torrens", instance="bad", issuer="issuing"}'
        values: "86400x60"
      - series: 'torrens_crl_next_update_seconds{job="torrens", instance="good", issuer="issuing"}'
        values: "129600x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensCrlExpiresSoon"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_crl_required{job="torrens", instance="bad"}'
        values: "1x60"
      - series: 'torrens_crl_required{job="torrens", instance="good"}'
        values: "1x60"
      - series: 'torrens_crl_this_update_seconds{job="torrens", instance="good", issuer="issuing"}'
        values: "0x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensCrlUnusable"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_crl_required{job="torrens", instance="bad"}'
        values: "1x60"
      - series: 'torrens_crl_required{job="torrens", instance="good"}'
        values: "1x60"
      - series: 'torrens_crl_this_update_seconds{job="torrens", instance="bad", issuer="issuing"}'
        values: "86400x60"
      - series: 'torrens_crl_this_update_seconds{job="torrens", instance="good", issuer="issuing"}'
        values: "0x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensCrlUnusable"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_certificate_not_after_seconds{job="torrens", instance="bad", certificate="tls"}'
        values: "86400x60"
      - series: 'torrens_certificate_not_after_seconds{job="torrens", instance="good", certificate="tls"}'
        values: "172800x60"
      - series: 'torrens_certificate_not_before_seconds{job="torrens", instance="bad", certificate="tls"}'
        values: "-518400x60"
      - series: 'torrens_certificate_not_before_seconds{job="torrens", instance="good", certificate="tls"}'
        values: "-432000x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensTlsCertificateExpiresSoon"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_tls_certificate_loaded{job="torrens", instance="bad"}'
        values: "0x60"
      - series: 'torrens_tls_certificate_loaded{job="torrens", instance="good"}'
        values: "1x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensTlsCertificateMissing"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_tls_renewal_failing{job="torrens", instance="bad"}'
        values: "1x60"
      - series: 'torrens_tls_renewal_failing{job="torrens", instance="good"}'
        values: "1x10 0x50"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensTlsRenewalFailing"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_primary_up{job="torrens", instance="bad", zone="example."}'
        values: "0x60"
      - series: 'torrens_primary_up{job="torrens", instance="good", zone="example."}'
        values: "1x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensPrimaryUnreachable"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_primary_serial_regressed{job="torrens", instance="bad", zone="example."}'
        values: "1x60"
      - series: 'torrens_primary_serial_regressed{job="torrens", instance="good", zone="example."}'
        values: "0x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensPrimarySerialRegressed"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_primary_version_rejected{job="torrens", instance="bad", zone="example."}'
        values: "1x60"
      - series: 'torrens_primary_version_rejected{job="torrens", instance="good", zone="example."}'
        values: "0x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensPrimaryVersionNotAdopted"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_primary_unadopted_seconds{job="torrens", instance="bad", zone="example."}'
        values: "301x60"
      - series: 'torrens_primary_unadopted_seconds{job="torrens", instance="good", zone="example."}'
        values: "20x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensPrimaryVersionNotAdopted"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_primary_version_held{job="torrens", instance="bad", zone="example."}'
        values: "1x60"
      - series: 'torrens_primary_unadopted_seconds{job="torrens", instance="bad", zone="example."}'
        values: "301x60"
      - series: 'torrens_primary_version_held{job="torrens", instance="good", zone="example."}'
        values: "0x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensPrimaryVersionHeld"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
      - expr: ALERTS{alertname="TorrensPrimaryVersionNotAdopted"}
        eval_time: 1h
        exp_samples: []
  - interval: 1m
    input_series:
      - series: 'torrens_primary_configured{job="torrens", instance="bad", zone="example."}'
        values: "0x60"
      - series: 'torrens_primary_configured{job="torrens", instance="bad", zone="other."}'
        values: "1x60"
      - series: 'torrens_primary_configured{job="torrens", instance="good", zone="other."}'
        values: "0x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensPrimaryNotConfigured"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_zone_parent_wait_seconds{job="torrens", instance="bad", zone="z."}'
        values: "259200+60x60"
      - series: 'torrens_zone_parent_wait_seconds{job="torrens", instance="good", zone="z."}'
        values: "86400+60x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensParentDsPending"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_findings{job="torrens", instance="bad", kind="parent-ds", result="failed"}'
        values: "1x90"
      - series: 'torrens_findings{job="torrens", instance="good", kind="parent-ds", result="warning"}'
        values: "1x90"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensDelegationBroken"})
        eval_time: 70m
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_findings{job="torrens", instance="bad", kind="introduction", result="warning"}'
        values: "1x90"
      - series: 'torrens_findings{job="torrens", instance="good", kind="parent-wait", result="warning"}'
        values: "1x90"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensDelegationAtRisk"})
        eval_time: 70m
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_findings{job="torrens", instance="bad", kind="root-holders", result="warning"}'
        values: "1x90"
      - series: 'torrens_findings{job="torrens", instance="good", kind="key-shares", result="warning"}'
        values: "1x90"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensRootHoldersLow"})
        eval_time: 70m
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_rejections_total{job="torrens", instance="bad", limit="core_queue"}'
        values: "0+5x60"
      - series: 'torrens_rejections_total{job="torrens", instance="good", limit="core_queue"}'
        values: "9x60"
      - series: 'torrens_rejections_total{job="torrens", instance="good", limit="read_rate"}'
        values: "0+5x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensOverloaded"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_findings{job="torrens", instance="bad", kind="log-limited", result="warning"}'
        values: "1x90"
      - series: 'torrens_findings{job="torrens", instance="good", kind="disk-filling-up", result="warning"}'
        values: "1x90"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensLogLimited"})
        eval_time: 20m
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_disk_full_in_seconds{job="torrens", instance="bad"}'
        values: "500000x90"
      - series: 'torrens_disk_full_in_seconds{job="torrens", instance="good"}'
        values: "700000x90"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensDiskFillingUp"})
        eval_time: 90m
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_disk_full{job="torrens", instance="bad"}'
        values: "1x90"
      - series: 'torrens_disk_full{job="torrens", instance="good"}'
        values: "0x90"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensDiskFull"})
        eval_time: 90m
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_halted_height{job="torrens", instance="bad", cause="panic: overflow"}'
        values: "70x90"
      - series: 'torrens_halted{job="torrens", instance="good"}'
        values: "0x90"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensHalted"})
        eval_time: 90m
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_backup_stale{job="torrens", instance="bad"}'
        values: "1x90"
      - series: 'torrens_backup_stale{job="torrens", instance="good"}'
        values: "0x60 1x15 0x15"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensBackupStale"})
        eval_time: 90m
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_disk_free_bytes{job="torrens", instance="bad"}'
        values: "1000000000x60"
      - series: 'torrens_disk_free_bytes{job="torrens", instance="good"}'
        values: "2000000000x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensDiskNearlyFull"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_share_store_failing{job="torrens", instance="bad"}'
        values: "1x60"
      - series: 'torrens_key_shares_missing{job="torrens", instance="bad"}'
        values: "1x60"
      - series: 'torrens_keys_generating{job="torrens", instance="bad"}'
        values: "0x60"
      - series: 'torrens_share_store_failing{job="torrens", instance="good"}'
        values: "0x60"
      - series: 'torrens_key_shares_missing{job="torrens", instance="good"}'
        values: "0x60"
      - series: 'torrens_keys_generating{job="torrens", instance="good"}'
        values: "0x58 1 1"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensKeySharesUnavailable", alertstate="firing"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_epoch_changing{job="torrens", instance="bad"}'
        values: "1x40 0x50"
      - series: 'torrens_epoch_change_failed{job="torrens", instance="bad"}'
        values: "0x40 1x50"
      - series: 'torrens_epoch_changing{job="torrens", instance="good"}'
        values: "0x80 1x10"
      - series: 'torrens_epoch_change_failed{job="torrens", instance="good"}'
        values: "0x90"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensEpochChangeFailed", alertstate="firing"})
        eval_time: 90m
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_findings{job="torrens", instance="bad", kind="divergence", result="failed"}'
        values: "1x10"
      - series: 'torrens_findings{job="torrens", instance="good", kind="divergence", result="warning"}'
        values: "1x10"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensDiverged"})
        eval_time: 10m
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_findings{job="torrens", instance="bad", kind="divergence", result="warning"}'
        values: "1x10"
      - series: 'torrens_findings{job="torrens", instance="good", kind="divergence", result="failed"}'
        values: "1x10"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensHistoryConflict"})
        eval_time: 10m
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_findings{job="torrens", instance="bad", kind="impersonation", result="warning"}'
        values: "_x10 1"
      - series: 'torrens_findings{job="torrens", instance="good", kind="key-shares", result="warning"}'
        values: "1x10"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensImpersonation"})
        eval_time: 10m
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_proposals_awaiting_approval{job="torrens", instance="bad"}'
        values: "0 1x3 2x6"
      - series: 'torrens_proposals_awaiting_approval{job="torrens", instance="good"}'
        values: "0 1x6 0x3"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensProposalWaiting"})
        eval_time: 10m
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_shares_unerased{job="torrens", instance="bad"}'
        values: "1x90"
      - series: 'torrens_shares_unerased{job="torrens", instance="good"}'
        values: "1x30 0x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensSharesNotErased", alertstate="firing"})
        eval_time: 90m
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_misbehaviour{job="torrens", instance="bad", replica="2"}'
        values: "1x30 2x30"
      - series: 'torrens_misbehaviour{job="torrens", instance="good", replica="2"}'
        values: "1x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensMisbehaviour"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_misbehaviour{job="torrens", instance="bad", replica="2"}'
        values: "_x30 1x30"
      - series: 'torrens_misbehaviour{job="torrens", instance="good", replica="2"}'
        values: "1x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensMisbehaviour"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_clock_rejected_seconds{job="torrens", instance="bad"}'
        values: "86400x60"
      - series: 'torrens_clock_rejected_seconds{job="torrens", instance="good"}'
        values: "0x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensClockRejected"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_crl_next_update_seconds{job="torrens", instance="bad", issuer="root"}'
        values: "5097600x60"
      - series: 'torrens_crl_next_update_seconds{job="torrens", instance="good", issuer="root"}'
        values: "5270400x60"
      - series: 'torrens_crl_next_update_seconds{job="torrens", instance="good", issuer="issuing"}'
        values: "172800x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensRootCrlExpiresSoon"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_issuer_pending{job="torrens", instance="bad"}'
        values: "1x1500"
      - series: 'torrens_issuer_pending{job="torrens", instance="good"}'
        values: "1x1200 0x299"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensIssuerPending"})
        eval_time: 25h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_issuer_active{job="torrens", instance="bad"}'
        values: "0x60"
      - series: 'torrens_issuer_active{job="torrens", instance="good"}'
        values: "1x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensNoIssuer"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_ecdsa_suspended{job="torrens", instance="bad", replica="2"}'
        values: "1x60"
      - series: 'torrens_ecdsa_suspended{job="torrens", instance="good", replica="2"}'
        values: "0x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensSignerSuspended"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
  - interval: 1m
    input_series:
      - series: 'torrens_root_crl_outdated{job="torrens", instance="bad"}'
        values: "1x60"
      - series: 'torrens_root_crl_outdated{job="torrens", instance="good"}'
        values: "0x60"
    promql_expr_test:
      - expr: count by (instance, alertstate) (ALERTS{alertname="TorrensRootCrlOutdated"})
        eval_time: 1h
        exp_samples: [{ labels: '{instance="bad", alertstate="firing"}', value: 1 }]
