# These rules install Kafka's clients and applications into KAFKA_TOOLS. The root's Makefile includes them.

KAFKA_DRIVERS := test/kafka/interop/drivers
KAFKA_APPS    := test/kafka/interop/apps
KAFKA_JAVAC   := javac -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -Xlint:all -Werror

# The folder's name selects a profile of pom.xml. Maven writes beside that file, so it gets a copy.
define install-jars
rm -rf $(@D) && mkdir -p $(@D) && cp $< $(@D)
MAVEN_OPTS="-XX:TieredStopAtLevel=1 -XX:+UseSerialGC $$MAVEN_OPTS" mvn -q -B -f $(@D)/pom.xml -P $* dependency:copy-dependencies
mv $(@D)/target/dependency $@
endef

.PHONY: kafka-clients kafka-applications

# --- clients ---

kafka-clients: $(addprefix $(KAFKA_TOOLS)/,java-4/Driver.class python/installed node/driver.mjs)
	$(GO) build -C $(KAFKA_DRIVERS)/golang -buildvcs=false -ldflags '-s -w' -o $(KAFKA_TOOLS)/golang .

$(patsubst %,$(KAFKA_TOOLS)/%/jars,java-3 java-4 broker admin mirror-maker): $(KAFKA_TOOLS)/%/jars: $(KAFKA_DRIVERS)/java/pom.xml
	$(install-jars)

$(KAFKA_TOOLS)/%/Driver.class: $(KAFKA_TOOLS)/%/jars $(wildcard $(KAFKA_DRIVERS)/java/*.java)
	$(KAFKA_JAVAC) -cp '$</*' -d $(@D) $(filter %.java,$^)

$(KAFKA_TOOLS)/%/installed: $(KAFKA_DRIVERS)/python/%.txt $(KAFKA_DRIVERS)/python/codecs.txt
	$(if $(filter python-old,$*),$(OLD_PYTHON),python3) -m venv --clear $(@D)
	$(@D)/bin/pip install -q --disable-pip-version-check -r $<
	@touch $@

# Node looks for packages beside the script.
$(KAFKA_TOOLS)/node/driver.mjs: $(wildcard $(KAFKA_DRIVERS)/node/*.*)
	mkdir -p $(@D) && cp $^ $(@D)
	cd $(@D) && npm ci --ignore-scripts --no-audit --no-fund

$(KAFKA_TOOLS)/kgo.test: test/kafka/interop/go.mod
	$(GO) test -C $(<D) -c -vet=off -o $@ github.com/twmb/franz-go/pkg/kgo

# --- applications ---

kafka-applications: $(addprefix $(KAFKA_TOOLS)/,streams/compiled spring/compiled flink/compiled spark/compiled connect/jars debezium/jars)

$(patsubst %,$(KAFKA_TOOLS)/%/jars,streams spring flink spark connect debezium): $(KAFKA_TOOLS)/%/jars: $(KAFKA_APPS)/pom.xml
	$(install-jars)

$(KAFKA_TOOLS)/%/compiled: $(KAFKA_TOOLS)/%/jars $(wildcard $(KAFKA_APPS)/*/*.java)
	$(KAFKA_JAVAC) -cp '$</*' -d $(@D)/classes $(KAFKA_APPS)/$*/*.java
	@touch $@
