# Permissions that Chaos Console needs in one namespace: kubectl apply -n NAMESPACE -f kubernetes-role.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: chaos-console}
rules:
- {apiGroups: [""], resources: [pods], verbs: [get, list, watch, delete]}
- {apiGroups: [""], resources: [pods/log], verbs: [get]}
- {apiGroups: [""], resources: [pods/proxy], verbs: [get, create, delete]}  # monitoring; create also reads and writes fault markers
# Replaces pods/proxy with cluster TLS, or if the API server cannot reach pods. The built-in clients also need it.
- {apiGroups: [""], resources: [pods/portforward], verbs: [get, create]}
# Optional, to diagnose packet loss. The console only runs `cat` on TCP counters, but this grants a shell in every pod:
# - {apiGroups: [""], resources: [pods/exec], verbs: [get, create]}
- {apiGroups: [""], resources: [namespaces], verbs: [get]}  # reads the allow label
- apiGroups: [chaos-mesh.org]
  resources: [podchaos, networkchaos, iochaos, stresschaos, dnschaos, timechaos]
  verbs: [get, list, create, patch, update, delete]  # The Chaos Mesh webhook requires update for a patch.
- {apiGroups: [chaos-mesh.org], resources: [podnetworkchaos, podiochaos], verbs: [get, patch]}  # withdraws faults that a node cannot apply
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: chaos-console}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: chaos-console}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: YOUR-USER}]
