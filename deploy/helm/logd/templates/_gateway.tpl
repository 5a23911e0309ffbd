{{- define "logd.gatewayConfig" -}}
cluster = {{ .Values.clusterName | quote }}
data_dir = "/var/lib/logproxy/data"

listener {
  address = "0.0.0.0:8410"
  tls { # reached from other machines, so clients need a certificate
    ca_file   = "/etc/logproxy/tls/ca.crt"
    cert_file = "/etc/logproxy/tls/tls.crt"
    key_file  = "/etc/logproxy/tls/tls.key"
  }
  {{- with get .Values.gateway "serviceAccountIssuer" }}
  jwt "k8s" {
    issuer     = {{ quote . }}
    audience   = "logd"
    keys_url   = "https://kubernetes.default.svc/openid/v1/jwks"
    ca_file    = "/var/run/secrets/kubernetes.io/serviceaccount/ca.crt"
    token_file = "/var/run/secrets/kubernetes.io/serviceaccount/token"
  }
  {{- end }}
}
{{- if get .Values.gateway "kafka" }}

kafka { # clients must use the name that the certificate has
  listen = [":9092={{ include "logd.name" . }}-gateway.{{ .Release.Namespace }}.svc:9092"]
}
{{- end }}

gossip {
  retry_join = [{{ include "logd.gossipAddresses" . }}]
  key_file   = "/etc/logproxy/gossip/gossip.key"
}

admin {
  address = "0.0.0.0:8412" # the kubelet's probes and Prometheus come from outside
}

upstream {
  tls {
    ca_file   = "/etc/logproxy/tls/ca.crt"
    cert_file = "/etc/logproxy/tls/tls.crt"
    key_file  = "/etc/logproxy/tls/tls.key"
  }
}

drain_delay   = "5s" # gives the Service time to notice that the pod is stopping
drain_timeout = "{{ .Values.settings.drainTimeoutSeconds }}s"
log_level     = {{ .Values.settings.logLevel | quote }}
log_format    = "json"
{{- end }}
