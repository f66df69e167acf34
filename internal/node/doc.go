// Package node is the server process of Ashlar. [Run] starts the roles that the configuration names
// (master, chunkserver, gateway) and the services of every node (console, metrics, alerts, certificate
// renewal), and stops them in a safe order. The package wires the roles together and has no storage logic.
//
// Each role runs in its own goroutines. The fields of a [Node] are set before it serves its first request.
// The node has no state of its own on disk: each role and service keeps its files below the data directory.
package node
