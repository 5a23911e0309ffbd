package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// The commands share these files.
const (
	ledgerFile = "/tmp/ledger"
	pauseFile  = "/tmp/pause"
	pausedFile = "/tmp/paused"
)

const interval = 50 * time.Millisecond

// dial connects as a program does that has only the generated stub: without retries and request ids.
func dial() (logv1.LogClient, error) {
	conn, err := grpc.NewClient("127.0.0.1:8410", grpc.WithTransportCredentials(insecure.NewCredentials()))
	return logv1.NewLogClient(conn), err
}

func produce() error {
	log, err := dial()
	if err != nil {
		return err
	}
	file, err := os.OpenFile(ledgerFile, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	ledger := json.NewEncoder(file)
	for err == nil {
		time.Sleep(interval)
		if exists(pauseFile) {
			err = os.WriteFile(pausedFile, nil, 0o600)
		} else {
			err = ledger.Encode(produceOne(log))
		}
	}
	return err
}

func produceOne(log logv1.LogClient) outcome {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	value := rand.Text()
	began := time.Now()
	response, err := log.Produce(ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte(value)}})
	if err != nil {
		fmt.Fprintln(os.Stderr, time.Now().Format(time.TimeOnly), err)
		time.Sleep(time.Second)
		return outcome{Value: value, Failed: true}
	}
	return outcome{Value: value, Offset: response.GetOffset(), Waited: time.Since(began)}
}

func pause() error {
	if err := os.RemoveAll(pausedFile); err != nil {
		return err
	}
	if err := os.WriteFile(pauseFile, nil, 0o600); err != nil {
		return err
	}
	for !exists(pausedFile) {
		time.Sleep(interval)
	}
	return nil
}

func resume() error { return os.Remove(pauseFile) }

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

// verify fails only if it cannot read. The caller judges the counts, so that its retries cannot hide a loss.
func verify() error {
	file, err := os.Open(ledgerFile)
	if err != nil {
		return err
	}
	defer file.Close()
	ledger, err := readLedger(file)
	if err != nil {
		return err
	}
	values, err := readLog()
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(compare(ledger, values))
}

// readLog returns the values of all records by offset.
func readLog() (map[uint64]string, error) {
	log, err := dial()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	offsets, err := log.GetOffsets(ctx, &logv1.GetOffsetsRequest{})
	if err != nil {
		return nil, err
	}
	stream, err := log.ConsumeStream(ctx, &logv1.ConsumeRequest{})
	if err != nil {
		return nil, err
	}
	values := map[uint64]string{}
	for next := uint64(0); next < offsets.GetNext(); {
		response, err := stream.Recv()
		if err != nil {
			return nil, err
		}
		record := response.GetRecord()
		values[record.GetOffset()] = string(record.GetValue())
		next = record.GetOffset() + 1
	}
	return values, nil
}
