// Package gatewaycmd implements the commands for what all protocols share: `ashlar gateway`, `ashlar address`
// for floating addresses, and `ashlar dns`.
package gatewaycmd
