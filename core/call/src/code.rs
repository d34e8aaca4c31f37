//! The gRPC status codes, with their numbers on the wire and their names.

/// The number of gRPC status codes. They are numbered from 0 without gaps.
pub const COUNT: usize = 17;

macro_rules! codes {
    ($($number:literal $name:ident $go_name:literal,)*) => {
        $(pub const $name: u8 = $number;)*

        /// The names in the gRPC specification, indexed by code. Traces use them.
        pub const NAMES: [&str; COUNT] = [$(stringify!($name)),*];

        /// The names that grpc-go prints, indexed by code. Metrics and error messages use them.
        pub const GO_NAMES: [&str; COUNT] = [$($go_name),*];
    };
}

codes! {
    0 OK "OK",
    1 CANCELLED "Canceled",
    2 UNKNOWN "Unknown",
    3 INVALID_ARGUMENT "InvalidArgument",
    4 DEADLINE_EXCEEDED "DeadlineExceeded",
    5 NOT_FOUND "NotFound",
    6 ALREADY_EXISTS "AlreadyExists",
    7 PERMISSION_DENIED "PermissionDenied",
    8 RESOURCE_EXHAUSTED "ResourceExhausted",
    9 FAILED_PRECONDITION "FailedPrecondition",
    10 ABORTED "Aborted",
    11 OUT_OF_RANGE "OutOfRange",
    12 UNIMPLEMENTED "Unimplemented",
    13 INTERNAL "Internal",
    14 UNAVAILABLE "Unavailable",
    15 DATA_LOSS "DataLoss",
    16 UNAUTHENTICATED "Unauthenticated",
}
