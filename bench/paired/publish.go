//go:build linux

package main

import "context"

const resultsDir = "bench/results"

func rewriteDocuments(string) error                   { return nil }
func (s *settings) publish(ctx context.Context) error { return nil }
