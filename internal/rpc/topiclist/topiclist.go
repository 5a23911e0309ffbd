// Package topiclist looks up one topic with ListTopics, for the Go client and the proxy.
package topiclist

import (
	"context"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Find returns the topic with the given name, or nil if the server does not list it.
func Find(ctx context.Context, server logv1.TopicsClient, name string) (*logv1.Topic, error) {
	// A name sorts before all others that begin with it.
	page, err := server.ListTopics(ctx, &logv1.ListTopicsRequest{Prefix: name, Limit: 1})
	if topics := page.GetTopics(); len(topics) > 0 && topics[0].GetName() == name {
		return topics[0], nil
	}
	return nil, err
}
