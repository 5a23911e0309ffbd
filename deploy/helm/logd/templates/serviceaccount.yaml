# The programs never call the Kubernetes API, so they need no token or role.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "logd.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "logd.labels" . | nindent 4 }}
automountServiceAccountToken: false
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
