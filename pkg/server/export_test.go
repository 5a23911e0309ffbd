package server

import (
	"io"
)

// NewProduceStream allocates the state that a ProduceStream has from its start.
func NewProduceStream() any { return newPipeline(produceWindow, produceBytes, nil, stages{}) }

// SubmittedAfterEnd counts the messages a stream submits after its end is queued.
func SubmittedAfterEnd(messages int) (submissions int) {
	p := newPipeline(messages, 1<<20, nil, stages{submit: func(write) (submission, error) {
		submissions++
		return submission{}, nil
	}})
	p.end(io.EOF)
	for range messages {
		p.trySubmit(write{}, 0)
	}
	return submissions
}

// RequestsInFlight returns how many records with a request id are remembered.
func (s *Server) RequestsInFlight() int {
	s.requests.mu.Lock()
	defer s.requests.mu.Unlock()
	return max(len(s.requests.queue), len(s.requests.byKey))
}

// ClientsToReconnect returns how many clients will be told to reconnect when another node leads.
func (s *Server) ClientsToReconnect() (n int) {
	s.clients.mu.Lock()
	defer s.clients.mu.Unlock()
	for _, due := range s.clients.all {
		if due {
			n++
		}
	}
	return n
}
