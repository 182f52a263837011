# Only the first container of a KCE gets this account's token.
apiVersion: v1
kind: ServiceAccount
metadata: {name: first-day}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: first-day}
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - {apiGroups: [""], resources: [secrets], verbs: [get], resourceNames: [join]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: first-day}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: first-day}
subjects: [{kind: ServiceAccount, name: first-day, namespace: {{ .Release.Namespace }}}]
