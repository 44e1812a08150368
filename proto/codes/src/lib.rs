//! MongoDB's error codes, for members and clients alike. Source: "Error Codes" in its manual.

macro_rules! error_codes {
    (named { $($name:ident = $number:literal,)+ } unnamed { $($own:ident = $location:literal,)+ }) => {
        /// A code that has a name in MongoDB, or that Coffer's programs look for. Errors carry its number, because the parsers of
        /// MongoDB's language have hundreds more, each for a single place.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum ErrorCode {
            $(#[doc = concat!("Code ", $number, ".")] $name = $number,)+
            $(#[doc = concat!("Code ", $location, ", which has no name in MongoDB.")] $own = $location,)+
        }

        impl ErrorCode {
            /// The code with this number.
            pub const fn of(number: i32) -> Option<Self> {
                match number {
                    $($number => Some(Self::$name),)+
                    $($location => Some(Self::$own),)+
                    _ => None,
                }
            }

            /// The `codeName` of a reply.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)+
                    $(Self::$own => concat!("Location", $location),)+
                }
            }
        }
    };
}

error_codes! {
    named {
        InternalError = 1,
        BadValue = 2,
        NoSuchKey = 4,
        HostUnreachable = 6,
        HostNotFound = 7,
        UnknownError = 8,
        FailedToParse = 9,
        UserNotFound = 11,
        Unauthorized = 13,
        TypeMismatch = 14,
        Overflow = 15,
        InvalidLength = 16,
        AuthenticationFailed = 18,
        IllegalOperation = 20,
        InvalidBSON = 22,
        LockTimeout = 24,
        NamespaceNotFound = 26,
        IndexNotFound = 27,
        PathNotViable = 28,
        RoleNotFound = 31,
        CannotBackfillArray = 34,
        ConflictingUpdateOperators = 40,
        CursorNotFound = 43,
        NoMatchingDocument = 47,
        NamespaceExists = 48,
        InvalidRoleModification = 49,
        MaxTimeMSExpired = 50,
        DollarPrefixedFieldName = 52,
        InvalidIdField = 53,
        NotSingleValueField = 54,
        EmptyFieldName = 56,
        CommandNotFound = 59,
        WriteConcernTimeout = 64,
        ImmutableField = 66,
        CannotCreateIndex = 67,
        IndexAlreadyExists = 68,
        InvalidOptions = 72,
        InvalidNamespace = 73,
        UnknownReplWriteConcern = 79,
        IndexOptionsConflict = 85,
        IndexKeySpecsConflict = 86,
        NetworkTimeout = 89,
        ShutdownInProgress = 91,
        OperationFailed = 96,
        UnsatisfiableWriteConcern = 100,
        NotExactValueField = 111,
        WriteConflict = 112,
        CommandNotSupported = 115,
        ConflictingOperationInProgress = 117,
        DocumentValidationFailure = 121,
        CommandFailed = 125,
        FailedToSatisfyReadPreference = 133,
        ReadConcernMajorityNotAvailableYet = 134,
        CappedPositionLost = 136,
        ExceededMemoryLimit = 146,
        DurationOverflow = 159,
        IncompatibleCollationVersion = 161,
        CommandNotSupportedOnView = 166,
        OptionNotSupportedOnView = 167,
        InvalidPipelineOperator = 168,
        CannotIndexParallelArrays = 171,
        QueryPlanKilled = 175,
        PrimarySteppedDown = 189,
        InvalidIndexSpecificationOption = 197,
        CannotBuildIndexKeys = 201,
        DatabaseDropPending = 215,
        IncompleteTransactionHistory = 217,
        QueryFeatureNotAllowed = 224,
        TransactionTooOld = 225,
        MaxSubPipelineDepthExceeded = 232,
        RetryChangeStream = 234,
        CursorKilled = 237,
        SnapshotTooOld = 239,
        ConversionFailure = 241,
        SnapshotUnavailable = 246,
        NoSuchTransaction = 251,
        TransactionCommitted = 256,
        InvalidResumeToken = 260,
        ExceededTimeLimit = 262,
        OperationNotSupportedInTransaction = 263,
        FailPointSetFailed = 266,
        PreparedTransactionInProgress = 267,
        IndexBuildAborted = 276,
        ChangeStreamFatalError = 280,
        ChangeStreamHistoryLost = 286,
        NoQueryExecutionPlans = 291,
        QueryExceededMemoryLimitNoDiskUseAllowed = 292,
        APIVersionError = 322,
        APIStrictError = 323,
        MechanismUnavailable = 334,
        CannotConvertIndexToUnique = 359,
        TemporarilyUnavailable = 365,
        TransactionTooLargeForCache = 388,
        IngressRequestRateLimitExceeded = 462,
        SocketException = 9001,
        NotWritablePrimary = 10107,
        BSONObjectTooLarge = 10334,
        DuplicateKey = 11000,
        InterruptedAtShutdown = 11600,
        Interrupted = 11601,
        InterruptedDueToReplStateChange = 11602,
        CursorInUse = 12051,
        BackgroundOperationInProgressForNamespace = 12587,
        MergeStageNoMatchingDocument = 13113,
        DatabaseDifferCase = 13297,
        NotPrimaryNoSecondaryOk = 13435,
        NotPrimaryOrSecondary = 13436,
        OutOfDiskSpace = 14031,
        KeyTooLong = 17280,
        SearchNotEnabled = 31082,
        IDLDuplicateField = 40413,
        IDLFailedToParse = 40414,
        IDLUnknownField = 40415,
        NotARetryableWriteCommand = 50768,
        TenantKeyRevoked = 770000001,
        TenantKeyUnavailable = 770000002,
        TenantSuspended = 770000003,
        TenantQuotaExceeded = 770000004,
        TenantRestored = 770000005,
        DatabaseDamaged = 770000006,
    }
    unnamed {
        LegacyNotPrimary = 10058,
        GeoValuesNotNumbers = 13026,
        PointOutOfBounds = 13027,
        TooManySortFields = 13103,
        SortOrderType = 15974,
        SortOrderValue = 15975,
        PathEmptyComponent = 15998,
        PathDollarComponent = 16410,
        CannotExtractGeoKeys = 16755,
        ArrayInHashedField = 16766,
        UnknownTextLanguage = 17262,
        UpdatedTooLarge = 17419,
        ProjectionCollisionWithin = 31249,
        ProjectionCollision = 31250,
        InclusionInExclusion = 31253,
        ExclusionInInclusion = 31254,
        UserExists = 51003,
        ProjectionEmpty = 51270,
    }
}

impl ErrorCode {
    /// The `code` of a reply.
    pub const fn number(self) -> i32 {
        self as i32
    }

    /// Whether `number` is that of one of `codes`.
    pub fn is_among(number: i32, codes: &[Self]) -> bool {
        codes.iter().any(|code| number == *code)
    }
}

impl PartialEq<ErrorCode> for i32 {
    fn eq(&self, code: &ErrorCode) -> bool {
        *self == code.number()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_gives_its_name() {
        let name = |number| ErrorCode::of(number).map(ErrorCode::name);
        assert_eq!([11000, 15974, 3].map(name), [Some("DuplicateKey"), Some("Location15974"), None]);
    }
}
