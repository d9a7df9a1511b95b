# external-dns with the Torrens agent as a sidecar, for Kubernetes 1.29 or later; see docs/owners/agent.md.
# Replace alice.names.example with your title, and the agent's image with one built from deploy/Containerfile.
apiVersion: v1
kind: ServiceAccount
metadata: {name: external-dns, namespace: external-dns}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: external-dns}
rules:
  - {apiGroups: [""], resources: [services, pods, nodes], verbs: [get, list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [get, list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [ingresses], verbs: [get, list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: external-dns}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: external-dns}
subjects: [{kind: ServiceAccount, name: external-dns, namespace: external-dns}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: torrens-agent, namespace: external-dns}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 1Gi}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: external-dns, namespace: external-dns}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: external-dns}}
  template:
    metadata: {labels: {app: external-dns}}
    spec:
      serviceAccountName: external-dns
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        runAsGroup: 65534
        fsGroup: 65534
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: agent
          image: registry.example/torrens
          restartPolicy: Always
          args: [agent, --key=/secret/agent.key, --tsig-key=/secret/tsig, --cluster=/secret/cluster.toml, --state=/state]
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: secret, mountPath: /secret, readOnly: true}
            - {name: state, mountPath: /state}
      containers:
        - name: external-dns
          image: registry.k8s.io/external-dns/external-dns:v0.22.0
          args:
            - --source=service
            - --source=ingress
            - --policy=sync
            - --provider=rfc2136
            - --rfc2136-host=127.0.0.1
            - --rfc2136-port=5310
            - --rfc2136-zone=alice.names.example
            - --rfc2136-tsig-keyname=torrens-agent
            - --rfc2136-tsig-secret-alg=hmac-sha256
            - --rfc2136-axfr                       # required for changes and deletions; --rfc2136-tsig-axfr before 0.22
            - --rfc2136-min-ttl=60s
            - --domain-filter=alice.names.example
            - --txt-owner-id=default               # must differ between Kubernetes clusters that share the title
            - --txt-prefix=%{record_type}-owner.   # keeps ownership records inside the title, even for its apex
          env:
            - name: EXTERNAL_DNS_RFC2136_TSIG_SECRET
              valueFrom: {secretKeyRef: {name: torrens-agent, key: tsig-secret}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
      volumes:
        - {name: secret, secret: {secretName: torrens-agent, defaultMode: 0440}}
        - {name: state, persistentVolumeClaim: {claimName: torrens-agent}}
