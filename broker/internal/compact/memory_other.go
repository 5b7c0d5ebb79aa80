//go:build !unix

package compact

func allocate(n int) (slots []slot, free func()) { return make([]slot, n), func() {} }
