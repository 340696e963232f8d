// Command shop takes orders over HTTP, and ships them in a worker. One image runs all of its processes.
package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	_ "github.com/lib/pq"
)

var commands = map[string]func(context.Context, *sql.DB) error{"web": web, "work": work, "migrate": migrate, "cleanup": cleanup}

func main() {
	if len(os.Args) != 2 || commands[os.Args[1]] == nil {
		log.Fatal("usage: shop web|work|migrate|cleanup")
	}
	if err := run(commands[os.Args[1]]); err != nil {
		log.Fatal(err)
	}
}

func run(command func(context.Context, *sql.DB) error) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	db, err := sql.Open("postgres", os.Getenv("DB_URL")) // set by the resource db
	if err != nil {
		return err
	}
	defer db.Close()
	db.SetMaxOpenConns(8)
	db.SetMaxIdleConns(8)
	return command(ctx, db)
}

// migrate runs before each rollout, while the previous release still serves.
func migrate(ctx context.Context, db *sql.DB) error {
	_, err := db.ExecContext(ctx, `CREATE TABLE IF NOT EXISTS orders (
		id bigserial PRIMARY KEY, item text NOT NULL, ordered timestamptz NOT NULL DEFAULT now(), shipped timestamptz)`)
	return err
}

func web(ctx context.Context, db *sql.DB) error {
	answer := func(query string, args func(*http.Request) []any) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			ctx, cancel := context.WithTimeout(r.Context(), 30*time.Second)
			defer cancel()
			var text string
			if err := db.QueryRowContext(ctx, query, args(r)...).Scan(&text); err != nil {
				log.Print(err)
				http.Error(w, "the database is unavailable", http.StatusServiceUnavailable)
				return
			}
			fmt.Fprintln(w, text)
		}
	}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /orders", answer(`INSERT INTO orders (item) VALUES ($1) RETURNING id`,
		func(r *http.Request) []any { return []any{r.FormValue("item")} }))
	mux.HandleFunc("GET /{$}", answer(`SELECT format('%s orders, %s shipped', count(*), count(shipped)) FROM orders`,
		func(*http.Request) []any { return nil }))
	// The check leaves the database out: restarting the web process would not bring it back.
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })

	server := &http.Server{Addr: ":" + os.Getenv("PORT"), Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	context.AfterFunc(ctx, func() { server.Close() }) // Slipway drains the requests before it sends the signal
	if err := server.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// work ships new orders. Several workers can run, because each skips the rows that another has locked.
func work(ctx context.Context, db *sql.DB) error {
	for {
		attempt, cancel := context.WithTimeout(ctx, 30*time.Second)
		_, err := db.ExecContext(attempt, `UPDATE orders SET shipped = now()
			WHERE id IN (SELECT id FROM orders WHERE shipped IS NULL LIMIT 1000 FOR UPDATE SKIP LOCKED)`)
		cancel()
		if err != nil && ctx.Err() == nil {
			log.Print(err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(500 * time.Millisecond):
		}
	}
}

func cleanup(ctx context.Context, db *sql.DB) error {
	result, err := db.ExecContext(ctx, `DELETE FROM orders WHERE shipped < now() - interval '1 year'`)
	if err != nil {
		return err
	}
	n, err := result.RowsAffected()
	log.Printf("deleted %d old orders", n)
	return err
}
