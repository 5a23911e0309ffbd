package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/logd-io/logd/test/harness"
)

// etcd starts three members and connects to the leader. Each record gets its own key, as is usual for a log in etcd.
// etcd has no streaming writes, and is not meant to be read like a log.
func (b *bench) etcd(ctx context.Context, c *cluster) target {
	url := func(i, port int) string { return fmt.Sprintf("http://%s:%d", c.Host(etcdHost+i), port) }
	connect := func(i int) *clientv3.Client {
		// A logger would report every retry while the members start.
		client := must(clientv3.New(clientv3.Config{Endpoints: []string{url(i, 2379)}, Logger: zap.NewNop()}))
		b.cleanup(client.Close)
		return client
	}
	var nodes []*harness.Process
	for i := range 3 {
		name := fmt.Sprint("etcd", i)
		nodes = append(nodes, b.start(c, name, filepath.Join(b.peers, "etcd"),
			"--name", name, "--data-dir", filepath.Join(c.Dir(), name), "--log-level", "warn",
			"--listen-client-urls", url(i, 2379), "--advertise-client-urls", url(i, 2379),
			"--listen-peer-urls", url(i, 2380), "--initial-advertise-peer-urls", url(i, 2380),
			"--initial-cluster", fmt.Sprintf("etcd0=%s,etcd1=%s,etcd2=%s", url(0, 2380), url(1, 2380), url(2, 2380)),
			"--quota-backend-bytes", fmt.Sprint(8<<30), // enough for all records of a run
		))
	}
	first := connect(0)
	leader := 0
	await(ctx, "etcd's leader", func(ctx context.Context) error {
		leader = (leader + 1) % len(nodes)
		s, err := first.Status(ctx, url(leader, 2379))
		if err == nil && s.Leader != s.Header.GetMemberId() {
			err = errors.New("the member does not lead")
		}
		return err
	})
	clients := make([]*clientv3.Client, b.conns)
	for i := range clients {
		clients[i] = connect(leader)
	}
	var keys atomic.Uint64
	return target{
		name: etcd, nodes: slices.Concat(nodes[leader:], nodes[:leader]),
		next: func(ctx context.Context) (uint64, error) { // each write raises etcd's revision by one
			resp, err := clients[0].Get(ctx, "none")
			if err != nil {
				return 0, err
			}
			return uint64(resp.Header.GetRevision()), nil
		},
		keys: func(context.Context) keyStore { return etcdKeys(clients) },
		write: func(ctx context.Context, client int, record []byte) (uint64, error) {
			key := binary.BigEndian.AppendUint64(nil, keys.Add(1))
			_, err := clients[client%len(clients)].Put(ctx, string(key), string(record))
			return 0, err
		},
	}
}

// etcdKeys writes with transactions. Its reads ask no majority, like those of the other systems.
func etcdKeys(clients []*clientv3.Client) keyStore {
	return keyStore{
		put: func(ctx context.Context, client int, key string, value []byte, version uint64) (uint64, error) {
			resp, err := clients[client%len(clients)].Txn(ctx).
				If(clientv3.Compare(clientv3.ModRevision(key), "=", int64(version))).Then(clientv3.OpPut(key, string(value))).Commit()
			if err != nil || !resp.Succeeded {
				return 0, cmp.Or(err, errors.New("the key has another revision"))
			}
			return uint64(resp.Header.GetRevision()), nil
		},
		get: func(ctx context.Context, client int, key string) ([]byte, error) {
			resp, err := clients[client%len(clients)].Get(ctx, key, clientv3.WithSerializable())
			if err != nil || len(resp.Kvs) == 0 {
				return nil, err
			}
			return resp.Kvs[0].Value, nil
		},
	}
}
