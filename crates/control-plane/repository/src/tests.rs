//! Runs the plans against tables, with the tasks and reports that nodes would send.
