package interop_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/test/harness"
)

const (
	schemasGuide       = "../../../docs/guides/schemas.md"
	registryVariable   = "LOGD_TEST_APICURIO"
	registryPort       = "25180"
	registryHealthPort = "25190"

	// registryPolicy lacks the registry's rules, which come from the guide. The token belongs to alice.
	registryPolicy = `p, admin, *, admin
p, node1, *, join
p, node2, *, join
p, node3, *, join
p, proxy1, *, impersonate
g, alice, registry
`
)

// Apicurio Registry stores its schemas in a cluster with the guide's settings and rules. Its ids must outlast a leader's
// kill, and a restart that leaves it nothing but logd's topics.
func TestSchemaRegistry(t *testing.T) {
	if os.Getenv(registryVariable) == "" {
		t.Skip(registryVariable + " names no quarkus-run.jar of Apicurio Registry")
	}
	a := &appTest{world: startForRegistry(t), t: t}
	r := &registry{test: a, schemas: map[int]subjectSchema{}}
	r.start()

	const item, count = `{"name":"item","type":"string"}`, `{"name":"count","type":"int","default":1}`
	r.call(http.MethodPut, "/config", `{"compatibility":"BACKWARD"}`, http.StatusOK)
	r.register(avroSchema("orders", item))
	r.register(subjectSchema{Subject: "prices", Type: "JSON", Text: `{"$schema":"http://json-schema.org/draft-07/schema#","type":"number"}`})
	a.killLeader()
	r.register(avroSchema("orders", item, count))
	r.register(subjectSchema{Subject: "users", Type: "PROTOBUF", Text: "syntax = \"proto3\";\nmessage User {\n  string name = 1;\n}\n"})
	incompatible := avroSchema("orders", item, count, `{"name":"price","type":"int"}`)
	r.post(incompatible, http.StatusConflict)

	a.stop(r.process, syscall.SIGKILL)
	for _, p := range a.Processes() {
		if p.IsRunning() {
			require.NoError(t, p.Kill())
		}
	}
	a.up(t)
	r.start()
	r.requireSchemas()
	r.post(incompatible, http.StatusConflict)
	r.register(avroSchema("returns", count))

	for _, p := range a.Processes() {
		require.Empty(t, testutil.LinesWith(testutil.ReadFile(t, p.Log), "audit: denied"), "the guide lacks a rule")
	}
}

// apicurioBlock returns the guide's block of that language for Apicurio Registry.
func apicurioBlock(t *testing.T, language string) string {
	t.Helper()
	pattern := regexp.MustCompile("(?s)## Apicurio Registry\n.*?```" + language + "\n(.*?)```")
	block := pattern.FindStringSubmatch(testutil.ReadFile(t, schemasGuide))
	require.NotNil(t, block, "the guide has no %s block", language)
	return block[1]
}

// startForRegistry starts three nodes and a gateway. The cluster has a retention, from which the guide must exempt the topics.
func startForRegistry(t *testing.T) *world {
	t.Helper()
	rules := writeFile(t, registryPolicy+apicurioBlock(t, "csv"))
	cluster, err := harness.New(harness.Options{
		Bin:        *bin,
		Dir:        t.TempDir(),
		Heartbeat:  time.Second,
		NodeConfig: fmt.Sprintf("acl { policy = %q }\nretain {\n  age = \"1d\"\n  size = \"1GiB\"\n}\n%s", rules, apicurioBlock(t, "hcl")),
	})
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, cluster.Close())
		for _, p := range cluster.Processes() {
			logOnFailure(t, p)
		}
	})
	w := &world{Cluster: cluster}
	w.gateway = w.addProxy(t)
	w.secure(t, w.Proxy[0])
	w.up(t)
	return w
}

// subjectSchema is a schema as Confluent's API takes it.
type subjectSchema struct {
	Subject string `json:"-"`
	Type    string `json:"schemaType"`
	Text    string `json:"schema"`
}

func avroSchema(subject string, fields ...string) subjectSchema {
	text := fmt.Sprintf(`{"type":"record","name":%q,"fields":[%s]}`, subject, strings.Join(fields, ","))
	return subjectSchema{Subject: subject, Type: "AVRO", Text: text}
}

// registry is Apicurio Registry, with the schemas that it has accepted.
type registry struct {
	test    *appTest
	process *harness.Process
	schemas map[int]subjectSchema // by id
}

func (r *registry) host() string { return r.test.Host(111) }

func (r *registry) start() {
	a := r.test
	settings := strings.NewReplacer("logd.example:9092", a.gateway, "ca.pem", a.Cert("proxy1").CA, "<token>", token).Replace(apicurioBlock(a.t, "properties"))
	path := filepath.Join(a.t.TempDir(), "application.properties")
	testutil.ReplaceFile(a.t, path, settings)
	r.process = a.launch("apicurio", "java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m",
		"-Djava.io.tmpdir="+a.t.TempDir(), "-Dapicurio.storage.snapshot.location="+a.t.TempDir(), "-Dquarkus.config.locations="+path,
		"-Dquarkus.http.host="+r.host(), "-Dquarkus.http.port="+registryPort,
		"-Dquarkus.management.host="+r.host(), "-Dquarkus.management.port="+registryHealthPort,
		"-jar", os.Getenv(registryVariable))
	a.await("the registry is ready", func() error {
		_, err := harness.Get(a.t.Context(), "http://"+net.JoinHostPort(r.host(), registryHealthPort)+"/health/ready")
		return err
	})
}

// call makes a request of Confluent's API, and requires the status.
func (r *registry) call(method, path, body string, status int) (response []byte) {
	t := r.test.t
	t.Helper()
	url := "http://" + net.JoinHostPort(r.host(), registryPort) + "/apis/ccompat/v7" + path
	req, err := http.NewRequestWithContext(testutil.Context(t, timeout), method, url, strings.NewReader(body))
	require.NoError(t, err)
	req.Header.Set("Content-Type", "application/vnd.schemaregistry.v1+json")
	resp, err := testutil.OneShot().Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	response, err = io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.Equal(t, status, resp.StatusCode, "%s %s: %s", method, path, response)
	return response
}

// post registers a schema, and returns its id if it was accepted.
func (r *registry) post(s subjectSchema, status int) (id int) {
	t := r.test.t
	t.Helper()
	body, err := json.Marshal(s)
	require.NoError(t, err)
	var got struct{ ID int }
	require.NoError(t, json.Unmarshal(r.call(http.MethodPost, "/subjects/"+s.Subject+"/versions", string(body), status), &got))
	return got.ID
}

// register requires that a new schema gets an id that no other has had.
func (r *registry) register(s subjectSchema) {
	r.test.t.Helper()
	id := r.post(s, http.StatusOK)
	require.NotContains(r.test.t, r.schemas, id)
	r.schemas[id] = s
}

// requireSchemas requires that each id still leads to its schema, as a consumer needs, and back, as a producer does.
func (r *registry) requireSchemas() {
	t := r.test.t
	t.Helper()
	for id, want := range r.schemas {
		var got subjectSchema
		require.NoError(t, json.Unmarshal(r.call(http.MethodGet, fmt.Sprint("/schemas/ids/", id), "", http.StatusOK), &got))
		require.Equal(t, want.Text, got.Text, "id %d", id)
	}
	for id, want := range r.schemas {
		require.Equal(t, id, r.post(want, http.StatusOK), want.Text)
	}
}
