package nomad_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
)

const (
	nomadPage   = "docs/ops/nomad.md"
	sidecarPage = "docs/sidecar/README.md"
	workloads   = "spiffe://workloads.nomad/ns/"
	asAdmin     = " -address 10.0.0.1:8400 -ca-cert cluster/admin/ca.pem -cert cluster/admin/admin.pem -key cluster/admin/admin-key.pem"
)

// The steps follow the manual on a real Nomad with ACLs. Each step builds on those before it.
//
//docs:run docs/ops/replicas.md nomad
func TestSystemThePagesOnARealNomad(t *testing.T) {
	suite.Join(t, "nomad")
	c := startCluster(t)
	step := func(name string, run func(*cluster)) {
		passed := t.Run(name, func(t *testing.T) {
			c.t = t
			run(c)
		})
		c.t = t
		if !passed {
			t.FailNow()
		}
	}
	step("the shipped jobs run", (*cluster).runTheShippedJobs)
	nodes := c.starts("logd")
	require.Len(t, nodes, 3)

	step("a new application reaches its first record", (*cluster).addAnApplication)
	step("a stream lives through three renewals", (*cluster).streamThroughRenewals)
	step("another namespace has another principal", (*cluster).useAnotherNamespace)
	step("a dispatched job has its parent's principal", (*cluster).dispatchABatchJob)
	step("a certificate from files works", (*cluster).useACertificateFromFiles)
	step("a read replica joins", (*cluster).addAReadReplica)
	step("a revocation ends access", (*cluster).revoke)
	require.Equal(t, nodes, c.starts("logd"), "no node has restarted")
}

// inSidecar returns the line that runs logd beside a job's program. flags are for Nomad.
func inSidecar(flags, job, args string) string {
	return fmt.Sprintf("nomad alloc exec -i=false %s -job -task logproxy %s logd %s", flags, job, args)
}

// sidecarLog returns the line that prints the log of a job's proxy.
func sidecarLog(flags, job string) string {
	return fmt.Sprintf("nomad alloc logs %s -stderr -job -task logproxy %s", flags, job)
}

func (c *cluster) runTheShippedJobs() {
	c.edit("gateway-proxy.hcl", `"24h"`, `"30s"`)
	c.edit("app.nomad.hcl", `count = 2`, `count = 1`) // so that a job's name selects one allocation
	var out string
	for _, line := range commands(c.t, nomadPage, "Start") {
		if strings.HasSuffix(line, "prometheus.nomad.hcl") { // it needs its image
			continue
		}
		out = c.run(line)
		if strings.HasSuffix(line, " logd.nomad.hcl") {
			c.run("logd produce" + asAdmin + " first")
		}
	}
	require.Len(c.t, strings.Split(strings.TrimSpace(out), "\n"), 4, "a heading and three voters:\n%s", out)
	c.await("nomad job allocs export", "complete")
	c.await("nomad alloc logs -job -task export export", "first")
	c.run(inSidecar("", "logproxy", "produce from-a-host"))
	c.await("nomad alloc logs -job -task tail tail", "from-a-host")
	c.run(commands(c.t, nomadPage, "When something is wrong")...)
	c.run("nomad job stop -detach logproxy")
}

func (c *cluster) addAnApplication() {
	lines := commands(c.t, sidecarPage, "In Nomad")
	last := len(lines) - 1
	c.run(lines[:last]...)
	c.run("logd topic create" + asAdmin + " orders")
	c.edit("shop.nomad.hcl", `"-follow"`, `"-follow", "-topic", "orders", "-from", "earliest"`)
	c.run(lines[last])
	c.run(inSidecar("", "shop", "produce -topic orders order-0"))
	c.await("nomad alloc logs -job -task shop shop", "order-0")
}

// enrolments returns how many certificates the gateways have issued to a principal.
func (c *cluster) enrolments(principal string) int {
	logs := c.run(`for id in $(nomad job allocs -t '{{range .}}{{.ID}} {{end}}' logd-gateway); do nomad alloc logs -stderr $id; done`)
	n := 0
	for line := range strings.Lines(logs) {
		if strings.Contains(line, "enrolled a sidecar") && strings.Contains(line, strconv.Quote(principal)) {
			n++
		}
	}
	return n
}

func (c *cluster) streamThroughRenewals() {
	const shop = workloads + "default/job/shop"
	tasks := c.starts("shop")
	ctx := testutil.Context(c.t, patience)
	want := "order-0\n"
	before := c.enrolments(shop)
	for n, isLast := 1, false; !isLast; n++ {
		require.NoError(c.t, ctx.Err(), "the sidecar does not renew its certificate")
		isLast = c.enrolments(shop) >= before+3
		order := fmt.Sprint("order-", n)
		c.run(inSidecar("", "shop", "produce -topic orders "+order))
		c.await("nomad alloc logs -job -task shop shop", order)
		want += order + "\n"
	}
	require.Equal(c.t, want, c.run("nomad alloc logs -job -task shop shop"))
	require.Empty(c.t, c.run("nomad alloc logs -stderr -job -task shop shop"), "the reader saw no error")
	require.Equal(c.t, tasks, c.starts("shop"))
	c.t.Logf("%d records", strings.Count(want, "\n"))
}

func (c *cluster) useAnotherNamespace() {
	const flags, shop = "-namespace marketing", workloads + "marketing/job/shop"
	c.run("nomad namespace apply marketing", "sed s/orders/news/ shop.nomad.hcl >news.nomad.hcl", "nomad job run -detach "+flags+" news.nomad.hcl")
	c.await(sidecarLog(flags, "shop"), shop)
	require.Zero(c.t, c.enrolments(shop), "no rule names it")

	c.run("logd topic create"+asAdmin+" news", "printf 'p, "+shop+", news, %s\\n' produce consume >>policy.csv", "./access.sh")
	c.await(inSidecar(flags, "shop", "produce -topic news hello && echo produced"), "produced")
	c.await("nomad alloc logs "+flags+" -job -task shop shop", "hello")
	out, err := c.try(inSidecar(flags, "shop", "consume -topic orders -from earliest"))
	require.ErrorContains(c.t, err, shop)
	require.NotContains(c.t, out, "order-0")
	c.run("nomad job stop -detach " + flags + " shop")
}

// Each run of a periodic or parameterized job has an id of its own, which no rule can know.
func (c *cluster) dispatchABatchJob() {
	c.edit("batch.nomad.hcl", `type = "batch"`, "type = \"batch\"\nparameterized {}")
	c.run("nomad job stop -purge export", `nomad job run -var 'nodes=["10.0.0.1:8400"]' batch.nomad.hcl`)
	job := c.run(`nomad job dispatch -detach export | sed -n 's/^Dispatched Job ID *= //p'`)
	c.await("nomad alloc logs -job -task export "+job, "from-a-host")
}

// It follows the paragraph "For a certificate from files".
func (c *cluster) useACertificateFromFiles() {
	const job, gateway = "till.nomad.hcl", "gateway.nomad.hcl"
	c.run("sed -e s/tail/till/g -e /LOGPROXY_ENROL_/d app.nomad.hcl >" + job)
	templates := strings.Split(c.find(gateway, `(?s)template \{.*EOT\s+\}`), "template {")
	copied := "template {" + strings.Join(templates[len(templates)-3:], "template {")
	c.edit(job, `(?s)identity \{.*?\}`, strings.ReplaceAll(copied, "logd-gateway", "till"))
	c.edit(job, `env \{\n`, c.find(gateway, `env \{\n(.*\n){4}`))
	c.edit(job, `variable "kafka"`, c.find(gateway, `(?s)variable "join" \{.*?\}\n`)+`variable "kafka"`)
	c.run("logd init -proxies till -app till",
		"nomad var put -out=none nomad/jobs/till gossip=@cluster/gossip.key cert=@cluster/till/logproxy/tls/till.pem key=@cluster/till/logproxy/tls/till-key.pem",
		"printf '%s\\n' 'g, till, sidecars' 'p, till, default, consume' >>policy.csv", "./access.sh",
		"nomad job run -detach "+job)
	c.await(inSidecar("", "till", "consume -from earliest"), "from-a-host")

	c.run(`logd tls show -format json cluster/till/logproxy/tls/till.pem | sed -n 's/.*"key_sha256": *"\([^"]*\)".*/key \1/p' >>revoked`, "./access.sh")
	c.await(inSidecar("", "till", "consume -from earliest -timeout 10s || echo lost its access"), "lost its access")
	c.run("nomad job stop -detach till")
}

// It runs the commands of docs/ops/replicas.md.
func (c *cluster) addAReadReplica() {
	_, block, ok := strings.Cut(testutil.ReadFile(c.t, repo+"/docs/ops/replicas.md"), "```sh nomad\n")
	require.True(c.t, ok)
	block, _, _ = strings.Cut(block, "```")
	c.run("echo 'g, far1, nodes' >>policy.csv", "./access.sh", block)
	require.Contains(c.t, c.run("logd consume -from earliest"+strings.Replace(asAdmin, "10.0.0.1", "10.0.0.4", 1)), "first")
}

// awaitNodes waits until each node and the read replica have a line in their metrics.
func (c *cluster) awaitNodes(line string) {
	c.t.Helper()
	for n := 1; n <= 4; n++ {
		c.await(fmt.Sprintf("curl -s 10.0.0.%d:8402/metrics | grep ^logd_revocations", n), line+"\n")
	}
}

func (c *cluster) revoke() {
	read := inSidecar("", "tail", "consume -from earliest -timeout 10s")
	require.Contains(c.t, c.run(read), "first")
	c.awaitNodes("logd_revocations 1") // the key of till
	c.run(commands(c.t, nomadPage, "Access")...)
	c.awaitNodes("logd_revocations 2")
	c.await(read+" || echo lost its access", "lost its access")
	c.await(sidecarLog("", "tail"), "is revoked")

	// A mistake in a file, a forgotten item or a deleted variable lifts no revocation, and removes no rule.
	_, err := c.try("echo 'no such line' >>revoked; ./access.sh")
	require.ErrorContains(c.t, err, "revoked")
	require.NotContains(c.t, c.run("nomad var get -item revoked nomad/jobs/logd/node"), "no such line")
	c.run("nomad var purge nomad/jobs/logd-gateway/gateway",
		"for job in logd logd-replicas; do nomad var put -force -out=none nomad/jobs/$job/node other=item; done")
	c.awaitNodes("logd_revocations_failing 1")
	c.awaitNodes("logd_revocations 2")
	require.Contains(c.t, c.run("curl -s 10.0.0.1:8432/metrics"), "\nlogproxy_revocations 2\n")
	c.run(inSidecar("", "shop", "produce -topic orders last"))
	_, err = c.try(read)
	require.Error(c.t, err)
}
