// Package testpty gives tests on Linux a pseudo-terminal, for the output that only a person gets.
package testpty
