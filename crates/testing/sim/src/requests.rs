//! The clients' requests, which they send to any manager.

use crate::client::{ClientWrite, Waiting};
use crate::env::Outcome;
use crate::world::{Event, World};

impl World {
    /// Lets a client act: it sends a request, or gives up on a pending one.
    pub(crate) fn client(&mut self, id: usize) {
        let pause = self.env.random.millis(100, 2500);
        self.after(pause, Event::Client(id));
        self.read();
        let client = &mut self.clients[id];
        match &client.waiting {
            Some(waiting) if waiting.until > self.env.now => return,
            Some(_) => client.waiting = None,
            None => {}
        }
        if !self.env.has_faults || self.is_night {
            return;
        }
        let write = client.next_write(&mut self.env.random);
        self.ask(id, write);
    }

    /// Starts a read on any manager.
    fn read(&mut self) {
        let managers: Vec<u64> = self.managers.keys().copied().collect();
        let Some(from) = self.env.random.pick(&managers) else { return };
        let Some(machine) = self.managers.get_mut(&from) else { return };
        if let Some(process) = &mut machine.process {
            process.read(&mut self.env);
            self.run_manager(from, false);
        }
    }

    /// Sends a write to a manager. Clients usually know the leader.
    pub(crate) fn ask(&mut self, id: usize, write: ClientWrite) {
        let leader = self.leader();
        let managers: Vec<u64> = self.managers.keys().copied().collect();
        let any_manager = self.env.random.pick(&managers);
        let Some(to) = leader.filter(|_| self.env.random.chance(800)).or(any_manager) else {
            return;
        };
        self.requests += 1;
        let number = self.requests;
        let until = self.env.now + self.env.random.millis(1000, 10_000);
        let what = write.describe();
        self.env.note(format_args!("client {id} asks manager {to} ({number}): {what}"));
        self.env.checks.acknowledged.request(&write.key, write.revision, write.is_removal());
        let waiting = Waiting { number, write: write.clone(), until };
        self.clients[id].waiting = Some(waiting);
        let service_id = self.env.random.id();
        let Some(machine) = self.managers.get_mut(&to) else { return };
        crate::clock::set(self.env.now, machine.ahead_ms);
        if let Some(process) = &mut machine.process {
            process.request(&mut self.env, number, |transaction| {
                write.transact(transaction, service_id)
            });
            self.run_manager(to, false);
        }
    }

    pub(crate) fn done(&mut self, request: u64, outcome: Outcome) {
        // A client that has given up ignores the outcome, but the write may be committed all the same.
        for client in &mut self.clients {
            let Some(waiting) = client.waiting.take_if(|waiting| waiting.number == request) else {
                continue;
            };
            self.env.note(format_args!("request {request}: {outcome:?}"));
            if let Outcome::Acknowledged { term } = outcome {
                let write = &waiting.write;
                self.env.checks.acknowledged.acknowledge(&write.key, write.revision, term);
            }
        }
    }
}
