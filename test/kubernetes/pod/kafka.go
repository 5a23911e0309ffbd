package main

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// pay spreads its records over all partitions.
func pay() error {
	secure, err := aliceTLS()
	if err != nil {
		return err
	}
	client, err := kgo.NewClient(kgo.SeedBrokers("logd-gateway.logd.svc:9092"), kgo.DialTLSConfig(secure), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for range 100 {
		value := rand.Text()
		if err := client.ProduceSync(ctx, &kgo.Record{Topic: "payments", Value: []byte(value)}).FirstErr(); err != nil {
			return err
		}
		fmt.Println(value)
	}
	return nil
}

func aliceTLS() (*tls.Config, error) {
	cert, err := tls.LoadX509KeyPair("/alice/alice.pem", "/alice/alice-key.pem")
	if err != nil {
		return nil, err
	}
	ca, err := os.ReadFile("/alice/ca.pem")
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(ca) {
		return nil, errors.New("ca.pem has no certificate")
	}
	return &tls.Config{Certificates: []tls.Certificate{cert}, RootCAs: roots}, nil
}

// bill runs until its pod ends. With the range balancer, each assignment has all of the member's partitions.
func bill() error {
	client, err := kgo.NewClient(kgo.SeedBrokers("127.0.0.1:9092"), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("payments"),
		kgo.Balancers(kgo.RangeBalancer()),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
			fmt.Println("assigned", len(partitions["payments"]))
		}))
	if err != nil {
		return err
	}
	for {
		fetches := client.PollFetches(context.Background())
		fetches.EachRecord(func(r *kgo.Record) { fmt.Println("record", string(r.Value)) })
		if err := fetches.Err(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			time.Sleep(time.Second)
		}
	}
}
