// Command kfake runs franz-go's in-process Kafka fake as a stand-alone broker for benches/compare.
package main

import (
	"flag"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/twmb/franz-go/pkg/kfake"
)

func main() {
	port := flag.Int("port", 9092, "port to listen on, on the loopback interface")
	data := flag.String("data-dir", "", "directory for the logs; by default they stay in memory")
	sync := flag.Bool("sync", false, "sync every write")
	brokers := flag.Int("brokers", 1, "number of brokers; several listen on free ports")
	flag.Parse()

	options := []kfake.Opt{kfake.NumBrokers(*brokers), kfake.AllowAutoTopicCreation()}
	if *brokers == 1 {
		options = append(options, kfake.Ports(*port))
	}
	if *data != "" {
		options = append(options, kfake.DataDir(*data))
	}
	if *sync {
		options = append(options, kfake.SyncWrites())
	}
	cluster, err := kfake.NewCluster(options...)
	if err != nil {
		log.Fatalf("starting kfake: %v", err)
	}
	defer cluster.Close()
	log.Print(strings.Join(cluster.ListenAddrs(), ","))

	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM, os.Interrupt)
	<-stop
}
