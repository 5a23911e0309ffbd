{{- if .Values.monitoring.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "logd.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "logd.labels" . | nindent 4 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "logd.selector" . | nindent 6 }}
      logd.io/scrape: nodes
  endpoints:
    - port: admin
      path: /metrics
      interval: {{ .Values.monitoring.interval }}
      # The rules and dashboards rely on these labels.
      relabelings:
        - targetLabel: job
          replacement: logd
        - targetLabel: cluster
          replacement: {{ .Values.clusterName | quote }}
---
# Every logproxy of this cluster, sidecars too, in all namespaces.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "logd.name" . }}-proxies
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "logd.labels" . | nindent 4 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  namespaceSelector:
    any: true
  selector:
    matchLabels:
      logd.io/client: "true"
      logd.io/cluster: {{ .Values.clusterName | quote }}
  podMetricsEndpoints:
    - port: proxy-admin
      path: /metrics
      interval: {{ .Values.monitoring.interval }}
      # The rules and dashboards rely on these labels.
      relabelings:
        - targetLabel: job
          replacement: logproxy
        - targetLabel: cluster
          replacement: {{ .Values.clusterName | quote }}
---
# Every mirror that copies to this cluster, in all namespaces.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "logd.name" . }}-mirrors
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "logd.labels" . | nindent 4 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  namespaceSelector:
    any: true
  selector:
    matchLabels:
      app.kubernetes.io/name: logd-mirror
      logd.io/cluster: {{ .Values.clusterName | quote }}
  podMetricsEndpoints:
    - port: mirror-admin
      path: /metrics
      interval: {{ .Values.monitoring.interval }}
      # The rules and dashboards rely on these labels.
      relabelings:
        - targetLabel: job
          replacement: logd-mirror
        - targetLabel: cluster
          replacement: {{ .Values.clusterName | quote }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "logd.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "logd.labels" . | nindent 4 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- .Files.Get "files/rules.yaml" | nindent 2 }}
{{- end }}
