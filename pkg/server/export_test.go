package server

import (
	"io"
)

// NewProduceStream allocates the state that a ProduceStream has from its start.
func NewProduceStream() any { return newPipeline(produceWindow, produceBytes, nil, stages{}) }

// TakenAfterEnd counts the messages a stream submits after its end is queued.
func TakenAfterEnd(messages int) (submissions int) {
	p := newPipeline(messages, 1<<20, nil, stages{submit: func(write) (submission, error) {
		submissions++
		return submission{}, nil
	}})
	p.end(io.EOF)
	for range messages {
		p.take(write{}, 0)
	}
	return submissions
}

// RequestsUnderWay returns how many records with a request id are remembered.
func (s *Server) RequestsUnderWay() int {
	s.requests.mu.Lock()
	defer s.requests.mu.Unlock()
	return max(len(s.requests.queue), len(s.requests.byKey))
}

// ToConnectAnew returns how many clients will be told to reconnect when another node leads.
func (s *Server) ToConnectAnew() (n int) {
	s.clients.mu.Lock()
	defer s.clients.mu.Unlock()
	for _, due := range s.clients.all {
		if due {
			n++
		}
	}
	return n
}
