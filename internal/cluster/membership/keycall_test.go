package membership_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/serf/serf"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func rotate(t *testing.T, node *testMember) {
	t.Helper()
	_, err := node.InstallKey(newKey)
	require.NoError(t, err)
	_, err = node.UseKey(membership.KeyID(newKey), false)
	require.NoError(t, err)
	_, err = node.RemoveKey(membership.KeyID(key), false)
	require.NoError(t, err)
}

func TestTheGossipKeyDoesNotSufficeToChangeKeys(t *testing.T) {
	t.Parallel()
	ca := tlstest.NewCA(t, "test")
	var log logBuffer
	conf := certified(t, ca, "n1", membership.RoleStorage)
	conf.OtherKeys = [][]byte{newKey}
	conf.Logger = log.logger()
	node := start(t, conf)
	sidecar := start(t, certified(t, ca, "p1", membership.RoleProxy, node.Addr()))
	awaitMembers(t, sidecar, "n1:alive", "p1:alive")

	third := []byte("another-key-16by")
	encode := base64.StdEncoding.EncodeToString
	queries := sidecar.SerfKeys()
	for name, query := range map[string]func() (*serf.KeyResponse, error){
		"install": func() (*serf.KeyResponse, error) { return queries.InstallKey(encode(third)) },
		"use":     func() (*serf.KeyResponse, error) { return queries.UseKey(encode(newKey)) },
		"remove":  func() (*serf.KeyResponse, error) { return queries.RemoveKey(encode(newKey)) },
		"list":    queries.ListKeys,
	} {
		testutil.Eventually(t, timeout, func() error { // UDP may lose the query or its response
			if resp, err := query(); resp.Messages["n1"] == "" {
				return errors.Join(errors.New("n1 has not refused "+name), err)
			}
			return nil
		})
		require.Equal(t, [][]byte{key, newKey}, node.Keys(), name)
	}
	require.NoFileExists(t, conf.KeyringPath)
	require.True(t, log.has("refused a key query"))
	require.False(t, log.has("encryption not enabled"))
}

func TestOnlyANodesCertificateChangesKeys(t *testing.T) {
	t.Parallel()
	ca := tlstest.NewCA(t, "test")
	for name, source := range map[string]*tlsconf.Source{
		"a proxy":              ca.Source(t, tlsconf.RoleProxy, "x"),
		"a client":             ca.Source(t, tlsconf.RoleClient, "x"),
		"a node of another CA": tlstest.NewCA(t, "test").Source(t, tlsconf.RoleStorage, "x"),
		"a revoked node":       ca.Source(t, tlsconf.RoleStorage, "revoked"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodeConf := certified(t, ca, "n1", membership.RoleStorage)
			revoke(nodeConf.TLS, "revoked")
			node := start(t, nodeConf)
			proxyConf := certified(t, ca, "p1", membership.RoleProxy, node.Addr())
			revoke(proxyConf.TLS, "revoked")
			proxy := start(t, proxyConf)
			conf := config("x", membership.RoleStorage) // any member can claim that role
			conf.TLS = source
			conf.RetryJoin = []string{node.Addr()}
			other := start(t, conf)
			awaitMembers(t, other, "n1:alive", "p1:alive", "x:alive")

			_, err := other.InstallKey(newKey)
			requireRefused(t, err, "no response from n1, p1")
			require.Equal(t, [][]byte{key}, node.Keys())
			require.Equal(t, [][]byte{key}, proxy.Keys())
			require.NoFileExists(t, nodeConf.KeyringPath)
		})
	}
}

func revoke(source *tlsconf.Source, revoked string) {
	source.SetPeerCheck(func(_ *x509.Certificate, name string) error {
		if name == revoked {
			return errors.New(name + " is revoked")
		}
		return nil
	})
}

func TestARevokedSidecarGetsNoKeyAndCannotHoldUpARotation(t *testing.T) {
	t.Parallel()
	ca := tlstest.NewCA(t, "test")
	conf := certified(t, ca, "n1", membership.RoleStorage)
	revoke(conf.TLS, "p2")
	node := start(t, conf)
	kept := start(t, certified(t, ca, "p1", membership.RoleProxy, node.Addr()))
	revoked := start(t, certified(t, ca, "p2", membership.RoleProxy, node.Addr()))
	awaitMembers(t, node, "n1:alive", "p1:alive", "p2:alive")

	_, err := node.InstallKey(newKey)
	requireRefused(t, err, "p2 is revoked")
	_, err = node.UseKey(membership.KeyID(newKey), false)
	requireRefused(t, err, "only 2 of 3 members have responded")
	ring, err := node.UseKey(membership.KeyID(newKey), true)
	require.NoError(t, err)
	require.Equal(t, []string{"p2"}, ring.Skipped())
	_, err = node.RemoveKey(membership.KeyID(key), true)
	require.NoError(t, err)
	require.Equal(t, [][]byte{newKey}, node.Keys())
	require.Equal(t, [][]byte{newKey}, kept.Keys())
	require.Equal(t, [][]byte{key}, revoked.Keys())
}

// A revoked sidecar could otherwise get the new key by claiming to be old.
func TestAMemberThatClaimsToBeTooOldGetsNoKey(t *testing.T) {
	t.Parallel()
	ca := tlstest.NewCA(t, "test")
	node := start(t, certified(t, ca, "n1", membership.RoleStorage))
	var log logBuffer
	conf := certified(t, ca, "p1", membership.RoleProxy, node.Addr())
	conf.Logger = log.logger()
	old := start(t, conf)
	awaitMembers(t, node, "n1:alive", "p1:alive")
	require.NoError(t, old.ClaimToBeTooOld())
	testutil.Eventually(t, timeout, func() error {
		if !slices.ContainsFunc(node.Members(), func(m membership.Member) bool { return m.Version == "old" }) {
			return errors.New("n1 has not heard the claim")
		}
		return nil
	})

	_, err := node.InstallKey(newKey)
	requireRefused(t, err, "p1: "+protocol.TooOld("this member").Error())
	ring, err := node.UseKey(membership.KeyID(newKey), true)
	require.NoError(t, err)
	require.Equal(t, []string{"p1"}, ring.Skipped())
	require.Equal(t, [][]byte{key}, old.Keys())
	require.False(t, log.has("key query"), "no key has travelled by gossip")
}

func TestAKeyThatCannotBeSavedIsNotTaken(t *testing.T) {
	t.Parallel()
	ca := tlstest.NewCA(t, "test")
	n1 := start(t, certified(t, ca, "n1", membership.RoleStorage))
	conf := certified(t, ca, "n2", membership.RoleStorage, n1.Addr())
	conf.KeyringPath = filepath.Join(t.TempDir(), "missing", "keyring")
	n2 := start(t, conf)
	awaitMembers(t, n1, "n1:alive", "n2:alive")
	_, err := n1.InstallKey(newKey)
	requireRefused(t, err, "save the keyring")
	require.Equal(t, [][]byte{key}, n2.Keys())
}

// An enrolled sidecar's certificate is of another CA, and is not valid for servers.
func TestAnEnrolledSidecarFollowsARotationButCannotMakeOne(t *testing.T) {
	t.Parallel()
	ca := tlstest.NewCA(t, "test")
	caFile, keyFile := filepath.Join(t.TempDir(), "ca.pem"), filepath.Join(t.TempDir(), "key.pem")
	require.NoError(t, tlsconf.CreateCA(tlsconf.CAParams{Cluster: "test", CertFile: caFile, KeyFile: keyFile, ForWorkloads: true}))
	workloads, err := tlsconf.LoadWorkloadCA(caFile, keyFile, ca.CertFile)
	require.NoError(t, err)
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	leaf, err := workloads.Issue("spiffe://workloads.test/ns/shop/sa/web", private.Public(), time.Hour)
	require.NoError(t, err)
	issued := tlsconf.Issued{
		Cluster: "test", CAs: []byte(testutil.ReadFile(t, ca.CertFile)),
		Cert: tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: private, Leaf: leaf},
	}

	conf := config("n1", membership.RoleStorage)
	conf.TLS, err = tlsconf.Mapping{}.LoadWithWorkloads(ca.Files(t, tlsconf.RoleStorage, "n1"), caFile)
	require.NoError(t, err)
	node := start(t, conf)
	conf = config("p1", membership.RoleProxy)
	conf.RetryJoin = []string{node.Addr()}
	conf.TLS, err = tlsconf.Mapping{}.LoadIssued(func() tlsconf.Issued { return issued })
	require.NoError(t, err)
	sidecar := start(t, conf)
	awaitMembers(t, node, "n1:alive", "p1:alive")
	awaitMembers(t, sidecar, "n1:alive", "p1:alive")

	rotate(t, node)
	require.Equal(t, [][]byte{newKey}, sidecar.Keys())
	_, err = sidecar.InstallKey(key)
	requireRefused(t, err, "no response from n1")
	require.Equal(t, [][]byte{newKey}, node.Keys())
}
