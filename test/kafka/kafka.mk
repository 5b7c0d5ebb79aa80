# Rules for test/kafka.

.PHONY: kafka kcat kafka-kills
deps: kafka kcat .cache/python-kafka/.installed
packaging-deps: kcat # for the commands in docs/kafka.md

# Apache Kafka's broker, tools and Java client.
kafka: .cache/java-kafka/.installed
.cache/java-kafka/.installed: test/kafka/java/pom.xml
	rm -rf $(@D)
	mvn -q -B --file $< org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies -DoutputDirectory=$(CURDIR)/$(@D)
	touch $@

.cache/python-kafka/.installed: test/kafka/python/requirements.txt
	python3 -m venv --clear $(@D)
	$(@D)/bin/python -m pip install --quiet --disable-pip-version-check --requirement $<
	touch $@

kcat:
	@$(call debian,kcat,kcat)

## Campaign: KILLS times kill -9 of a broker, then of a cluster's leader, under Kafka clients
kafka-kills: test-binary
	FIREMQ_BIN=$(TEST_BIN) go test ./test/kafka -count=1 -timeout=0 -v -run='^Test(Kill|Failover|ExactlyOnce.*)$$' -kills=$(KILLS)
