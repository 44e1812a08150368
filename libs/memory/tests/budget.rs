//! The budget with real allocations and threads.

use std::alloc::System;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use coffer_memory::{
    Account, Budget, Consumer, CountingAllocator, Mode, Process, Shortage, check, exempt, is_scarce, reserve,
};

#[global_allocator]
static ALLOCATOR: CountingAllocator<System> = CountingAllocator(System);

const MIB: usize = 1 << 20;

/// A quarter is shared, and one request may have 96 MiB.
const LIMIT: usize = 128 * MIB;

const MINUTE: Duration = Duration::from_secs(60);

fn account(budget: &Budget) -> Account {
    account_of("shop", budget)
}

fn account_of(database: &str, budget: &Budget) -> Account {
    budget.account(Consumer::of(None, database), Instant::now() + MINUTE, MINUTE)
}

fn allocate(mebibytes: usize) -> Result<Vec<Vec<u8>>, Shortage> {
    (0..mebibytes).map(|_| Vec::with_capacity(MIB)).map(|block| check().map(|()| block)).collect()
}

fn take(account: &Account, mebibytes: usize) -> Result<Vec<Vec<u8>>, Shortage> {
    account.measure(Mode::Limit, || allocate(mebibytes))
}

fn until_waiting(budget: &Budget, requests: usize) {
    let deadline = Instant::now() + MINUTE;
    while budget.usage().waiting != requests {
        assert!(Instant::now() < deadline, "{:?}", budget.usage());
        thread::yield_now();
    }
}

#[test]
fn an_account_holds_what_its_work_keeps_until_it_is_dropped() {
    let budget = Budget::new(LIMIT, 4);
    let request = account(&budget);
    let _kept = request.measure(Mode::Limit, || {
        drop(allocate(20));
        (allocate(5), exempt(|| allocate(200).unwrap()))
    });
    assert_eq!((request.held() / MIB, budget.usage().bytes / MIB), (5, 5));
    drop(request);
    assert_eq!(budget.usage().bytes, 0);
}

#[test]
fn a_request_that_is_too_large_stays_refused_after_it_has_freed_all() {
    let request = account(&Budget::new(LIMIT, 4));
    assert_eq!(take(&request, 97).unwrap_err(), Shortage::TooLarge(96 * MIB));
    assert_eq!(request.measure(Mode::Limit, check), Err(Shortage::TooLarge(96 * MIB)));
    assert_eq!(request.shortage(), Some(Shortage::TooLarge(96 * MIB)));
    let unallocated = account(&Budget::new(LIMIT, 4)).measure(Mode::Limit, || reserve(97 * MIB));
    assert_eq!(unallocated, Err(Shortage::TooLarge(96 * MIB)));
}

#[test]
fn counted_work_is_never_refused_and_makes_others_give_way() {
    let budget = Budget::new(LIMIT, 0);
    let entry = budget.hold(0);
    let _kept = entry.measure(Mode::Count, || allocate(200)).unwrap();
    assert!(account(&budget).measure(Mode::Limit, is_scarce));
    assert_eq!(take(&account(&budget), 10).unwrap_err(), Shortage::Busy);
    assert_eq!(account(&budget).measure(Mode::Limit, || reserve(300 << 10)), Ok(()));
}

#[test]
fn large_requests_take_turns_within_the_limit() {
    let budget = Budget::new(LIMIT, 8);
    let peak = AtomicUsize::new(0);
    thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                for _ in 0..20 {
                    let request = account(&budget);
                    match take(&request, 90) {
                        Ok(_) => _ = peak.fetch_max(budget.usage().bytes, Ordering::Relaxed),
                        Err(shortage) => assert_eq!(shortage, Shortage::Busy),
                    }
                }
            });
        }
    });
    // Each can be a small request's memory and one block past its share.
    assert!((90 * MIB..=LIMIT + 8 * 3 * MIB).contains(&peak.into_inner()));
    assert_eq!(budget.usage().bytes, 0);
}

#[test]
fn a_request_waits_for_the_turn_while_small_ones_pass_and_the_line_is_limited() {
    let budget = Budget::new(LIMIT, 1);
    let first = account(&budget);
    let kept = take(&first, 90).unwrap();
    thread::scope(|scope| {
        let second = scope.spawn(|| take(&account(&budget), 90).map(drop));
        until_waiting(&budget, 1);
        assert!(take(&account(&budget), 1).is_ok());
        assert_eq!(take(&account(&budget), 10).unwrap_err(), Shortage::Busy);
        first.measure(Mode::Limit, || drop(kept));
        assert_eq!(second.join().unwrap(), Ok(()));
    });
}

#[test]
fn waiting_ends_with_the_deadline_the_caller_or_the_budget() {
    let budget = Budget::new(LIMIT, 4);
    let first = account(&budget);
    let _kept = take(&first, 90).unwrap();
    for (left, timeout) in [(Duration::ZERO, MINUTE), (MINUTE, Duration::ZERO)] {
        let request = budget.account(first.consumer(), Instant::now() + left, timeout);
        assert_eq!(take(&request, 50).unwrap_err(), Shortage::Busy);
    }
    let ends: [&dyn Fn(&Account); 2] = [&Account::abandon, &|_| budget.close()];
    for end in ends {
        let request = account(&budget);
        thread::scope(|scope| {
            let waiting = scope.spawn(|| take(&request, 50).map(drop));
            until_waiting(&budget, 1);
            end(&request);
            assert_eq!(waiting.join().unwrap(), Err(Shortage::Busy));
        });
    }
}

#[test]
fn an_exempt_request_passes_its_turn_on_and_is_not_refused() {
    let budget = Budget::new(LIMIT, 0);
    let first = account(&budget);
    let _kept = take(&first, 40).unwrap();
    first.exempt();
    assert!(take(&account(&budget), 80).is_ok());
    assert!(take(&first, 100).is_ok());
}

#[test]
fn freed_memory_is_returned_before_it_exceeds_the_budget() {
    static PURGES: AtomicUsize = AtomicUsize::new(0);
    let budget = Budget::new(LIMIT, 0);
    let purge = || _ = PURGES.fetch_add(1, Ordering::Relaxed);
    budget.set_process(Process { other_parts: 0, resident: || 0, purge });
    take(&account(&budget), 90).unwrap();
    assert_eq!(PURGES.load(Ordering::Relaxed), 0);
    take(&account(&budget), 90).unwrap();
    assert_eq!(PURGES.load(Ordering::Relaxed), 1);
}

fn full_process() -> Budget {
    let budget = Budget::new(LIMIT, 4);
    budget.set_process(Process { other_parts: 100 * MIB, resident: || 100 * MIB + LIMIT, purge: || {} });
    budget
}

#[test]
fn in_a_full_process_a_very_large_request_runs_only_alone() {
    let budget = full_process();
    let idle_cursors = budget.hold(10 * MIB);
    assert_eq!(take(&account(&budget), 40).unwrap_err(), Shortage::Busy);
    assert!(take(&account(&budget), 30).is_ok());
    drop(idle_cursors);
    assert!(take(&account(&budget), 90).is_ok());
}

#[test]
fn in_a_full_process_those_that_wait_give_way_to_the_turn() {
    let budget = full_process();
    let first = account(&budget);
    let second = account(&budget);
    let _idle_cursors = budget.hold(3 * MIB);
    let _kept = take(&second, 10).unwrap();
    let _also_kept = take(&first, 30).unwrap();
    thread::scope(|scope| {
        let waiter = scope.spawn(|| take(&second, 40).map(drop));
        until_waiting(&budget, 1);
        first.measure(Mode::Limit, || reserve(5 * MIB)).unwrap();
        assert_eq!(waiter.join().unwrap(), Err(Shortage::Busy));
    });
}

#[test]
fn free_pages_are_returned_before_the_process_counts_as_full() {
    static RESIDENT: AtomicUsize = AtomicUsize::new(LIMIT);
    let budget = Budget::new(LIMIT, 4);
    let resident = || RESIDENT.load(Ordering::Relaxed);
    let purge = || RESIDENT.store(0, Ordering::Relaxed);
    budget.set_process(Process { other_parts: 0, resident, purge });
    let _idle_cursors = budget.hold(10 * MIB);
    assert!(take(&account(&budget), 40).is_ok());
}

#[test]
fn a_trim_returns_free_pages_only_close_to_the_limit() {
    static RESIDENT: AtomicUsize = AtomicUsize::new(0);
    let budget = Budget::new(LIMIT, 4);
    let resident = || RESIDENT.load(Ordering::Relaxed);
    let purge = || RESIDENT.store(0, Ordering::Relaxed);
    budget.set_process(Process { other_parts: 0, resident, purge });
    for (before, after) in [(LIMIT / 2, LIMIT / 2), (LIMIT, 0)] {
        RESIDENT.store(before, Ordering::Relaxed);
        budget.trim();
        assert_eq!(resident(), after);
    }
}

#[test]
fn another_consumer_gets_its_share_at_once_and_the_next_turn_although_the_queue_is_full() {
    let budget = Budget::new(LIMIT, 1);
    let first = account(&budget);
    let kept = take(&first, 90).unwrap();
    let order = parking_lot::Mutex::new(Vec::new());
    // All at once: in small steps both would leave the queue for the shared quarter, and then race for the turn.
    let in_turn = |database| {
        account_of(database, &budget).measure(Mode::Limit, || {
            reserve(60 * MIB).unwrap();
            order.lock().push(database);
        });
    };
    thread::scope(|scope| {
        scope.spawn(|| in_turn("shop"));
        until_waiting(&budget, 1);
        assert_eq!(take(&account(&budget), 10).unwrap_err(), Shortage::Busy);
        assert!(take(&account_of("blog", &budget), 10).is_ok());
        scope.spawn(|| in_turn("blog"));
        until_waiting(&budget, 2);
        first.measure(Mode::Limit, || drop(kept));
    });
    assert_eq!(order.into_inner(), ["blog", "shop"]);
}

#[test]
fn another_tenant_of_the_same_user_gets_its_share_at_once() {
    let budget = Budget::new(LIMIT, 0);
    let of_tenant =
        |tenant| budget.account(Consumer::of_tenant(Some([1; 32]), tenant), Instant::now() + MINUTE, MINUTE);
    let first = of_tenant(1);
    let _kept = take(&first, 90).unwrap();
    assert_eq!(take(&of_tenant(1), 7).unwrap_err(), Shortage::Busy);
    assert!(take(&of_tenant(2), 7).is_ok());
}

#[test]
fn work_that_allocates_nothing_ends_at_its_deadline_unless_it_must_not_fail() {
    let budget = Budget::new(LIMIT, 4);
    let late = || budget.account(Consumer::MEMBER, Instant::now(), MINUTE);
    let compute = || (0..1_000).try_for_each(|_| exempt(check).and_then(|()| check()));
    for mode in [Mode::Limit, Mode::Pace] {
        let request = late();
        assert_eq!(request.measure(mode, compute), Err(Shortage::Time));
        assert_eq!(request.measure(mode, check), Err(Shortage::Time), "it is final");
    }
    let abandoned = account(&budget);
    assert_eq!(abandoned.measure(Mode::Limit, compute), Ok(()));
    abandoned.abandon();
    assert_eq!(abandoned.measure(Mode::Limit, compute), Err(Shortage::Time));
    assert_eq!(late().measure(Mode::Count, compute), Ok(()));
    let reply = late();
    reply.exempt();
    assert_eq!(reply.measure(Mode::Limit, compute), Ok(()));
    assert!(account(&budget).measure(Mode::Pace, || allocate(200)).is_ok());
}

#[test]
fn a_waiting_request_gives_up_when_the_one_with_the_turn_needs_its_memory() {
    let budget = Budget::new(LIMIT, 4);
    let first = account(&budget);
    let second = account(&budget);
    let _kept = take(&first, 50).unwrap();
    second.set(40 * MIB);
    thread::scope(|scope| {
        let waiting = scope.spawn(|| take(&second, 5).map(drop));
        until_waiting(&budget, 1);
        let _more = take(&first, 42).unwrap();
        assert_eq!(waiting.join().unwrap(), Err(Shortage::Busy));
    });
}
