# The port and the broker's variable for each key of the value "listeners".
amqp: {port: 5672, variable: FIREMQ_AMQP}
amqps: {port: 5671, variable: FIREMQ_AMQPS, tls: true}
fmq1: {port: 5673, variable: FIREMQ_FIRE}
fmq1s: {port: 5674, variable: FIREMQ_FIRES, tls: true}
http: {port: 15672, variable: FIREMQ_HTTP}
https: {port: 15671, variable: FIREMQ_HTTPS, tls: true}
mqtt: {port: 1883, variable: FIREMQ_MQTT}
mqtts: {port: 8883, variable: FIREMQ_MQTTS, tls: true}
web-mqtt: {port: 15675, variable: FIREMQ_WEB_MQTT}
web-mqtts: {port: 15676, variable: FIREMQ_WEB_MQTTS, tls: true}
stomp: {port: 61613, variable: FIREMQ_STOMP}
stomps: {port: 61614, variable: FIREMQ_STOMPS, tls: true}
web-stomp: {port: 15674, variable: FIREMQ_WEB_STOMP}
web-stomps: {port: 15673, variable: FIREMQ_WEB_STOMPS, tls: true}
stream: {port: 5552, variable: FIREMQ_STREAM}
streams: {port: 5551, variable: FIREMQ_STREAM_TLS, tls: true}
kafka: {port: 9092, variable: FIREMQ_KAFKA}
kafkas: {port: 9093, variable: FIREMQ_KAFKA_TLS, tls: true}
