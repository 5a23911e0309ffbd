package k8s_test

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	monv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	"github.com/stretchr/testify/require"
	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/v2/lint"
	"helm.sh/helm/v4/pkg/chart/v2/lint/support"
	corev1 "k8s.io/api/core/v1"
	sigsyaml "sigs.k8s.io/yaml"
)

func TestTheChartIsLinted(t *testing.T) {
	for name, text := range values {
		given, err := common.ReadValues([]byte(text))
		require.NoError(t, err)
		for _, m := range lint.RunAll(chartDir, given, "storage").Messages {
			require.LessOrEqual(t, m.Severity, support.InfoSev, "%s: %s", name, m.Error())
		}
	}
}

func TestWrongValuesAreRefused(t *testing.T) {
	for invalid, wantErr := range map[string]string{
		"nodes: {replicas: 2}":                            "replicas",
		"nodes: {replicas: \"3\"}":                        "replicas",
		"nodes: {replicas: null}":                         "replicas",
		"nodes: {replica: 3}":                             "replica",
		"nodes: {memoryMiB: 64}":                          "memoryMiB",
		"nodes: {memoryMiB: 1Gi}":                         "memoryMiB",
		"nodes: {cpu: lots}":                              "cpu",
		"nodes: {storage: {size: 10GB}}":                  "size",
		"nodes: {storage: {size: 0Gi}}":                   "size",
		"nodes: {storage: {classs: fast}}":                "classs",
		"nodes: {spread: maybe}":                          "spread",
		"nodes: {tolerations: [{keys: logd}]}":            "keys",
		"nodes: {nodeSelector: {disk: 1}}":                "nodeSelector",
		"settings: {drainTimeoutSeconds: 0}":              "drainTimeoutSeconds",
		"settings: {drainTimeoutSeconds: 30s}":            "drainTimeoutSeconds",
		"settings: {heartbeatTimeout: 300}":               "heartbeatTimeout",
		"settings: {heartbeatTimeout: soon}":              "heartbeatTimeout",
		"settings: {logLevel: loud}":                      "logLevel",
		"settings: {retain: {age: 7d}}":                   "age",
		"settings: {retain: {size: 7Gi}}":                 "size",
		"clusterName: \"\"":                               "clusterName",
		"clusterName: a/b":                                "clusterName",
		"clusterName: a-":                                 "clusterName",
		"gossip: {secretName: Logd}":                      "secretName",
		"gossip: {key: pUqJrVyVRgsXsZHXPd3c1Y8i6cS2ZSRD}": "key",
		"tls: {certManagers: {enabled: true}}":            "certManagers",
		"tls: {certManager: {enabled: \"yes\"}}":          "enabled",
		"tls: {certManager: {duration: 90d}}":             "duration",
		"tls: {certManager: {issuer: {kind: Certifier}}}": "kind",
		"gateway: {enabled: true, memoryMiB: 100}":        "memoryMiB",
		"gateway: {tolerations: [{keys: logd}]}":          "keys",
		"gateway: {podAnnotations: {port: 1}}":            "podAnnotations",
		"gateway: {replicas: 0}":                          "replicas",
		"image: {pullPolicy: Sometimes}":                  "pullPolicy",
		"image: {repository: \"Logd image\"}":             "repository",
		"image: {pullSecrets: [registry]}":                "pullSecrets",
		"networkPolicy: {enabled: 1}":                     "enabled",
		"monitoring: {interval: 15}":                      "interval",
		"replicas: 3":                                     "replicas",
	} {
		_, err := helm(t, invalid, "")
		require.ErrorContains(t, err, wantErr, invalid)
		require.ErrorContains(t, err, "values don't meet the specifications of the schema", invalid)
	}
}

// CPU counts may be written with or without quotes, as in Kubernetes.
func TestCPUMayBeANumberOrAString(t *testing.T) {
	for _, cpu := range []string{"2", "0.5", "\"2\"", "1500m"} {
		out, err := helm(t, "nodes: {cpu: "+cpu+"}\ngateway: {enabled: true, cpu: "+cpu+"}", "")
		require.NoError(t, err)
		require.Equal(t, 2, strings.Count(string(out), "cpu: "+strings.Trim(cpu, `"`)+"\n"), cpu)
	}
}

// Every value of the schema is in values.yaml, where a reader learns its purpose.
func TestEverySchemaPropertyIsInTheDefaultValues(t *testing.T) {
	var schema map[string]any
	readYAML(t, filepath.Join(chartDir, "values.schema.json"), &schema)
	var defaults map[string]any
	readYAML(t, filepath.Join(chartDir, "values.yaml"), &defaults)
	var compare func(path string, schema, value map[string]any)
	compare = func(path string, schema, value map[string]any) {
		require.Equal(t, false, schema["additionalProperties"], path)
		for name, s := range schema["properties"].(map[string]any) {
			if path+name == "global" { // Helm itself defines this value
				continue
			}
			require.Contains(t, value, name, path)
			if inner := s.(map[string]any); inner["properties"] != nil {
				compare(path+name+".", inner, value[name].(map[string]any))
			}
		}
	}
	compare("", schema, defaults)
}

func readYAML(t *testing.T, path string, into any) {
	t.Helper()
	require.NoError(t, sigsyaml.Unmarshal([]byte(fileText(t, path)), into))
}

// Helm shows the notes after an install, so they must render with all sets of values.
func TestTheChartsNotesRenderWithAllValues(t *testing.T) {
	for name, text := range values {
		notes := helmNotes(t, text)
		require.Contains(t, notes, "rollout status statefulset/logd", name)
		require.Equal(t, !strings.Contains(text, "certManager: {enabled: true"), strings.Contains(notes, "logd-tls"), name)
	}
}

// The PrometheusRule objects of the Kustomize component and of the chart must equal the rules in deploy/prometheus. The
// flag -update copies the rules from there.
func TestPrometheusRuleObjectsMatchTheRuleFiles(t *testing.T) {
	paths, err := filepath.Glob(filepath.Join(repo, "deploy/prometheus/*rules*.y*ml"))
	require.NoError(t, err)
	more, err := filepath.Glob(filepath.Join(repo, "deploy/prometheus/rules/*.y*ml"))
	require.NoError(t, err)
	want := monv1.PrometheusRuleSpec{Groups: []monv1.RuleGroup{}}
	for _, path := range append(paths, more...) {
		if strings.Contains(filepath.Base(path), "test") { // these files are promtool tests, not rules
			continue
		}
		var rules monv1.PrometheusRuleSpec
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		require.NoError(t, sigsyaml.UnmarshalStrict(text, &rules), path)
		want.Groups = append(want.Groups, rules.Groups...)
	}
	component := filepath.Join(manifests, "components/monitoring/prometheusrule.yaml")
	file := filepath.Join(chartDir, "files/rules.yaml")
	if *update {
		spec, err := sigsyaml.Marshal(want)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(file, spec, 0o644))
		text, err := os.ReadFile(component)
		require.NoError(t, err)
		head, _, ok := strings.Cut(string(text), "\nspec:\n")
		require.True(t, ok)
		body := "  " + strings.ReplaceAll(strings.TrimSuffix(string(spec), "\n"), "\n", "\n  ")
		require.NoError(t, os.WriteFile(component, []byte(head+"\nspec:\n"+body+"\n"), 0o644))
	}
	rule := objectNamed[*monv1.PrometheusRule](t, rendered(t, "overlays/monitoring"), "logd")
	require.Equal(t, want.Groups, rule.Spec.Groups, "the rules are stale; run make gen")
	rule = objectNamed[*monv1.PrometheusRule](t, rendered(t, "helm, cert-manager"), "logd")
	require.Equal(t, want.Groups, rule.Spec.Groups, "the rules are stale; run make gen")
}

// If the retention size does not fit the volume, the chart warns but still renders, because the real volume can be
// larger than nodes.storage.size says.
func TestTheChartWarnsOfRetentionBeyondTheVolume(t *testing.T) {
	for _, c := range []struct {
		retain, volume string
		warns          bool
	}{
		{"", "10Gi", false},
		{"7GiB", "10Gi", false},
		{"900GiB", "1Ti", false},
		{"1048575KiB", "1Gi", false},
		{"1073741823", "1Gi", false},
		{"1073741825", "1Gi", true},
		{"1048577KiB", "1Gi", true},
		{"10240MiB", "10Gi", true},
		{"1GiB", "900Mi", true},
		{"1TiB", "10Gi", true},
		{"99999999999TiB", "10Gi", true},
	} {
		given := `{settings: {retain: {size: "` + c.retain + `"}}, nodes: {storage: {size: ` + c.volume + `}}}`
		warning := "WARNING: settings.retain.size (" + c.retain + ") is not below nodes.storage.size (" + c.volume + ")"
		require.Equal(t, c.warns, strings.Contains(helmNotes(t, given), warning), given)
	}
}

func TestPodOptionsReachOnlyTheirPods(t *testing.T) {
	const options = `podAnnotations: {team: a}, tolerations: [{key: logd}], nodeSelector: {disk: nvme}, priorityClassName: high,
  podSecurityContext: {fsGroup: 7}, securityContext: {runAsUser: 8}`
	const extra = `extra: 'log_level = "warn"'`
	for component, given := range map[string]string{
		"storage": "{gateway: {enabled: true}, nodes: {" + options + "}, settings: {" + extra + "}}",
		"gateway": "{gateway: {enabled: true, " + options + ", " + extra + "}}",
	} {
		podsOf := func(values string) []pod {
			text, err := helm(t, values, "")
			require.NoError(t, err)
			return pods(rendering{component, "storage", decode(t, text)})
		}
		plain := podsOf("gateway: {enabled: true}")
		for i, p := range podsOf(given) {
			if p.meta.Labels["app.kubernetes.io/component"] != component {
				require.Equal(t, plain[i].meta, p.meta)
				require.Equal(t, plain[i].spec, p.spec)
				continue
			}
			require.Equal(t, "a", p.meta.Annotations["team"])
			require.NotEqual(t, plain[i].meta.Annotations["checksum/config"], p.meta.Annotations["checksum/config"])
			require.Equal(t, []corev1.Toleration{{Key: "logd"}}, p.spec.Tolerations)
			require.Equal(t, map[string]string{"disk": "nvme"}, p.spec.NodeSelector)
			require.Equal(t, "high", p.spec.PriorityClassName)
			require.Equal(t, &corev1.PodSecurityContext{FSGroup: new(int64(7))}, p.spec.SecurityContext)
			require.Equal(t, &corev1.SecurityContext{RunAsUser: new(int64(8))}, p.agent(t).SecurityContext)
			if s := p.load(t, p.agent(t)); s.node != nil {
				require.EqualValues(t, "warn", s.node.LogLevel)
			} else {
				require.EqualValues(t, "warn", s.proxy.LogLevel)
			}
		}
	}
}

func TestThePodsOfAnyReleaseMayJoin(t *testing.T) {
	policyOf := func(given, release, name string) string {
		text, err := helm(t, "acl: {policy: "+strconv.Quote(given)+"}", release)
		require.NoError(t, err)
		return objectNamed[*corev1.ConfigMap](t, rendering{objects: decode(t, text)}, name).Data["policy.csv"]
	}
	example := fileText(t, manifests+"/components/acl/policy.csv")
	require.Equal(t, example, policyOf(example, "logd", "logd"))
	require.Contains(t, policyOf(example, "events", "events-logd"), "\ng, events-logd-2, nodes\n")
	require.NotContains(t, policyOf("p, alice, *, produce", "events", "events-logd"), "nodes")
}
