package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

func TestInitGivesAnApplicationOnePrincipalThatNoOtherCanUse(t *testing.T) {
	dir, host, r := filepath.Join(t.TempDir(), "cluster"), randomLoopback(), processStops{}
	waitReady(t, r.start(t, initIn(t, dir, "-in-place", "-nodes", host+":7000").Steps[0].Commands[0]))
	for _, command := range initIn(t, dir, "-proxies", host+":7020,"+host+":7040", "-app", "shop").Steps[0].Commands {
		waitReady(t, r.start(t, command))
	}
	startOther := initIn(t, dir, "-proxies", host+":7060").Steps[0].Commands[0]
	waitReady(t, r.start(t, startOther))

	var offsets []uint64
	for _, port := range []string{":7030", ":7050", ":7070"} {
		c, err := client.Dial(host+port, nil)
		require.NoError(t, err)
		ctx := metadata.AppendToOutgoingContext(t.Context(), "logd-request-id", "order-1")
		got, err := logv1.NewLogClient(c.Conn()).Produce(ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("paid")}})
		require.NoError(t, err)
		require.NoError(t, c.Close())
		offsets = append(offsets, got.GetOffset())
	}
	require.Equal(t, []uint64{0, 0, 1}, offsets)

	r["proxy3"]()
	file := filepath.Join(dir, "proxy3/logproxy/logproxy.hcl")
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	testutil.ReplaceFile(t, file, strings.Replace(string(text), `"proxy/proxy3"`, `"proxy/shop"`, 1))
	r.start(t, startOther)
	require.Eventually(t, func() bool {
		return strings.Contains(logd(t, "", "consume", "-address", host+":7070", "-n", "1").stderr, "proxy3 may not impersonate proxy/shop")
	}, testTimeout, 50*time.Millisecond)
}

func TestInitNeverSharesOrChangesAPrincipalByAccident(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "cluster")
	initIn(t, dir, "-nodes", "db.example.net", "-proxies", "bank.example.net")
	initIn(t, dir, "-proxies", "web1.example.net", "-app", "shop")
	for args, want := range map[string]string{
		"-app shop":                           "-app needs -proxies",
		"-app a/b -proxies web2.example.net":  "-app: name",
		"-app bank -proxies web2.example.net": "would share a principal",
		"-app mail -proxies web1.example.net": "has a certificate for shop",
	} {
		require.Contains(t, logd(t, "", append([]string{"init", "-out", dir}, strings.Fields(args)...)...).stderr, want)
	}
	require.Equal(t, []string{"shop-example/logproxy"}, initIn(t, dir, "-proxies", "shop.example.net").Made)
	initIn(t, dir, "-proxies", "bank.example.net,web2.example.net", "-app", "bank")

	remake := func(path string, args ...string) string {
		require.NoError(t, os.RemoveAll(filepath.Join(dir, path)))
		initIn(t, dir, append(args, "-proxies", "web1.example.net")...)
		return logd(t, "", "tls", "show", filepath.Join(dir, "web1/logproxy/tls/web1.pem")).stdout
	}
	require.Contains(t, remake("web1/logproxy/tls"), "Name: shop\n")
	require.Contains(t, remake("web1/logproxy", "-app", "mail"), "Name: mail\n")
}
