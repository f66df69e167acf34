// Package dns answers for names that a site's DNS delegates to the gateways: each client is told one
// floating address, of a gateway that works and has less to do than others.
//
//	client.Zone   what is wanted, a document
//	Candidate     an address, and what is known of its gateway
//	balancer      chooses among those
//	authority     makes the answer to a message
//	Run           listens at the zones' servers: floating addresses, while they are here
//
// It asks no other server, and nothing here survives a crash.
package dns
