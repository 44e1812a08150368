//! Who gets what of a pool.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use coffer_memory::{Consumer, Pool, Portion};

type Waiting<'a> = Pin<Box<dyn Future<Output = Portion> + 'a>>;

fn user(number: u8) -> Consumer {
    Consumer::user(Some([number; 32]))
}

fn poll(waiting: &mut Waiting<'_>) -> Option<Portion> {
    match waiting.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(portion) => Some(portion),
        Poll::Pending => None,
    }
}

fn queue(pool: &Pool, number: u8, amount: usize) -> Waiting<'_> {
    let mut waiting: Waiting<'_> = Box::pin(pool.take(user(number), amount));
    assert!(poll(&mut waiting).is_none());
    waiting
}

fn take_all(pool: &Pool, number: u8) -> Vec<Portion> {
    std::iter::from_fn(|| pool.try_take(user(number), 1)).collect()
}

#[test]
fn one_consumer_gets_the_size_and_others_a_reserve_beyond_it() {
    let pool = Pool::new(16);
    let taken = [1, 2, 3, 4].map(|number| take_all(&pool, number));
    assert_eq!(taken.each_ref().map(Vec::len), [16, 2, 2, 0]);
    drop(taken);
    assert_eq!(pool.used(), 0);
}

#[test]
fn tenants_of_one_user_get_half_of_the_reserve_and_leave_the_rest_to_other_users() {
    let pool = Pool::new(32);
    let of_tenant = |tenant| {
        Vec::from_iter(std::iter::from_fn(|| pool.try_take(Consumer::of_tenant(Some([1; 32]), tenant), 1)))
    };
    let taken = [1, 2, 3, 4].map(of_tenant);
    assert_eq!(taken.each_ref().map(Vec::len), [32, 2, 2, 0]);
    assert_eq!(take_all(&pool, 2).len(), 4);
}

#[test]
fn what_comes_free_goes_to_who_holds_least_and_there_in_order() {
    let pool = Pool::new(3);
    let mut taken = take_all(&pool, 1);
    let mut first = queue(&pool, 1, 1);
    let mut second = queue(&pool, 1, 1);
    let mut other = queue(&pool, 2, 1);
    taken.pop();
    let granted = poll(&mut other);
    assert!(granted.is_some() && poll(&mut first).is_none());
    drop(granted);
    assert!(poll(&mut second).is_none() && poll(&mut first).is_some());
}

#[test]
fn a_request_that_gives_up_holds_up_nobody_and_keeps_nothing() {
    let pool = Pool::new(3);
    let mut held = pool.try_take(user(1), 1).unwrap();
    held.merge(pool.try_take(user(1), 1).unwrap());
    let large = queue(&pool, 1, 3);
    let mut small = queue(&pool, 1, 1);
    assert!(pool.try_take(user(1), 1).is_none(), "it would overtake");
    drop(large);
    assert!(poll(&mut small).is_some());
    let unseen = queue(&pool, 1, 3);
    drop(held);
    assert_eq!(pool.used(), 3);
    drop(unseen);
    assert_eq!(pool.used(), 0);
}
