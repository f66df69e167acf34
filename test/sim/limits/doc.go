// Package limits lets a simulation shrink the product's bounded tables and long
// timeouts, so that a run of seconds reaches their edges.
//
// In the product they are constants. The build overlay of the simulation
// (test/sim/runtime) has their functions use a variable instead, and passes it to
// Bind. The product has no code for this.
package limits
