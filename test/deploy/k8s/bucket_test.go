package k8s_test

import (
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/replica/store/bucket/s3/s3test"
)

const bucketCredentials = "[default]\naws_access_key_id = " + s3test.AccessKey + "\naws_secret_access_key = " + s3test.SecretKey + "\n"

func chartWith(t *testing.T, values string) rendering {
	t.Helper()
	text, err := helm(t, values, "")
	require.NoError(t, err, values)
	return rendering{values, "storage", decode(t, text)}
}

func restoreExample(t *testing.T) rendering {
	t.Helper()
	text, err := kustomize(manifests + "/restore")
	require.NoError(t, err)
	return rendering{"restore", "logd", decode(t, text)}
}

func TestThePagesBucketValues(t *testing.T) {
	m := regexp.MustCompile("(?s)```yaml bucket\n(.*?)```").FindStringSubmatch(page(t))
	require.NotNil(t, m)
	p, want := pods(chartWith(t, m[1]))[0], config.DefaultNode().Bucket
	want.URL, want.Region, want.LocalSize, want.CredentialsFile = "s3://example-logs/prod", "eu-west-1", 5*config.GiB, "/etc/logd/bucket/credentials"
	require.Equal(t, want, p.load(t, p.agent(t)).node.Bucket)
	require.NotContains(t, helmNotes(t, values["bucket"]), "WARNING", "retention may exceed the volume")
	require.Equal(t, rendered(t, "helm, default").objects, chartWith(t, "bucket: null").objects, "as with --reuse-values")
}

func TestTheChartPassesTheStoresOptions(t *testing.T) {
	p := pods(chartWith(t, `bucket: {url: "s3://logs", secretName: a, addressingStyle: path, kmsKey: alias/logd}`))[0]
	bucket := p.load(t, p.agent(t)).node.Bucket
	require.Equal(t, "path", bucket.AddressingStyle)
	require.Equal(t, "alias/logd", bucket.KMSKey)
}

func TestWrongBucketValuesAreRefused(t *testing.T) {
	for given, want := range map[string]string{
		`url: "s3://logs"`: "exactly one of",
		`url: "s3://logs", secretName: a, metadataService: true`: "exactly one of",
		`restore: {from: "s3://logs"}`:                           "set bucket.url",
		`url: logs, secretName: a`:                               "url",
		`localSize: 5Gi`:                                         "localSize",
	} {
		_, err := helm(t, "bucket: {"+given+"}", "")
		require.ErrorContains(t, err, want, given)
	}
}

func TestNodesMayReachTheirStore(t *testing.T) {
	for given, want := range map[string][]int{
		`secretName: a`: {443},
		`secretName: a, endpoint: "http://store"`:          {80},
		`secretName: a, endpoint: "https://[fd00::80]"`:    {443},
		`secretName: a, egress: [{ports: [{port: 9000}]}]`: {9000},
		`roleArn: "arn:a", endpoint: "http://store:9000/"`: {443, 9000},
		`metadataService: true`:                            {80, 443},
	} {
		r := chartWith(t, `bucket: {url: "s3://logs", `+given+"}")
		for _, port := range []int{80, 443, 9000} {
			got := isAllowed(t, r, pods(r)[0].side(), side{namespace: "elsewhere"}, port, corev1.ProtocolTCP)
			require.Equal(t, slices.Contains(want, port), got, "%s: port %d", given, port)
		}
	}
}

func TestOnlyNodesGetTheWebIdentity(t *testing.T) {
	for _, p := range pods(rendered(t, "helm, web identity")) {
		env := p.environ(t, p.agent(t), "10.0.0.7")
		token := p.files(t, p.agent(t), nil)[env["AWS_WEB_IDENTITY_TOKEN_FILE"]]
		require.Equal(t, p.set != nil, string(token.data) == "token for sts.amazonaws.com", p.name)
		require.Equal(t, p.set != nil, env["AWS_ROLE_ARN"] != "", p.name)
	}
}

func TestARestoreRunsAsTheOnlyNode(t *testing.T) {
	chart := chartWith(t, `bucket: {url: "s3://logs/a", roleArn: "arn:a", restore: {from: "s3://logs/a", takeOver: true}}`)
	for _, r := range []rendering{restoreExample(t), chart} {
		p := pods(r)[0]
		require.EqualValues(t, 1, *p.set.Spec.Replicas)
		c, agent := p.spec.InitContainers[0], p.agent(t)
		node := p.load(t, agent).node
		flags, rest, err := programs.Check(slices.Concat(c.Command, c.Args))
		require.NoError(t, err)
		require.Equal(t, map[string][]string{"config": agent.Command[3:], "name": {node.Name}, "from": {node.Bucket.URL}, "take-over": {""}, "skip-if-restored": {""}}, flags)
		require.Equal(t, []string{node.DataDir}, rest)
		agent.Name, agent.Command, agent.Args = c.Name, c.Command, c.Args
		agent.Ports, agent.StartupProbe, agent.LivenessProbe, agent.ReadinessProbe = nil, nil, nil, nil
		require.Equal(t, agent, c)
	}
}
