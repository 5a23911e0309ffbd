{{- $name := include "logd.name" . }}
{{- define "logd.testContainer" -}}
image: {{ include "logd.image" . }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
env:
  - {name: POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}
  - {name: LOGD_ADDR, value: "{{ include "logd.name" . }}-client.{{ .Release.Namespace }}.svc:8400"}
  - {name: LOGD_CACERT, value: /etc/logd/tls/ca.crt}
  - {name: LOGD_CERT, value: /etc/logd/tls/tls.crt}
  - {name: LOGD_KEY, value: /etc/logd/tls/tls.key}
terminationMessagePolicy: FallbackToLogsOnError
resources:
  requests: {cpu: 10m, memory: 32Mi}
  limits: {memory: 128Mi}
securityContext:
  {{- include "logd.containerSecurity" .Values.nodes | nindent 2 }}
volumeMounts:
  - {name: tls, mountPath: /etc/logd/tls, readOnly: true}
{{- end }}
# helm test writes a record and reads it. Its key is the pod's id, so the record of an earlier
# test cannot pass for it.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "logd.labels" . | nindent 4 }}
    logd.io/client: "true" # may reach the nodes
    logd.io/cluster: {{ .Values.clusterName | quote }} # of this cluster
  annotations:
    helm.sh/hook: test
spec:
  restartPolicy: Never
  serviceAccountName: {{ $name }}
  enableServiceLinks: false
  automountServiceAccountToken: false
  {{- include "logd.podOptions" .Values.nodes | nindent 2 }}
  initContainers:
    - name: write
      command: [logd, produce, -timeout, 1m, -topic, helm-test, -record-key, $(POD_UID), hello from helm test]
      {{- include "logd.testContainer" . | nindent 6 }}
  containers:
    - name: read
      command: [logd, key, get, -timeout, 1m, -topic, helm-test, $(POD_UID)]
      {{- include "logd.testContainer" . | nindent 6 }}
  volumes:
    - name: tls
      secret:
        secretName: {{ $name }}-test-tls
        defaultMode: 0440
