package kafka

// conn is the connection of a client.
type conn struct {
	host       string // where the client finds this broker again
	port       int32
	clientHost string // the client's IP address

	produces produceState
	fetches  fetchState
}
