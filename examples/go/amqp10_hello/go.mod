module github.com/firemq/firemq/examples/go/amqp10_hello

go 1.27.0

require github.com/Azure/go-amqp v1.7.0

require github.com/stretchr/testify v1.12.1 // indirect
