import Base
import RPC

/// Bounds how fast each caller can fill the journal.
struct CallerBudgets {
  enum Caller: Hashable {
    case member(Identity)
    case anonymous(network: String)

    init(_ context: CallContext) {
      self = context.caller.map(Self.member) ?? .anonymous(network: context.network)
    }

    var name: String {
      switch self {
      case .member(let identity): identity.uri
      case .anonymous(let network): "anonymous \(network)"
      }
    }
  }

  static let burstSeconds = 3000
  static let refusalsOfMember = 10_000
  static let refusalsOfNetwork = 1000
  /// The most callers with a budget of refusals before further networks share one budget.
  private static let maximumCallers = 64

  private let callsPerSecond: Int
  private var calls: [Identity: TokenBucket] = [:]
  /// The cost of large entries that is not paid yet.
  private var debts: [Identity: Int] = [:]
  private var refusals: [Caller: TokenBucket] = [:]
  private var counted: [Caller: Int] = [:]

  init(callsPerSecond: Int) { self.callsPerSecond = callsPerSecond }

  /// Charges one call to the caller's budget. Returns false if the budget is used up.
  mutating func takeCall(of caller: Identity, at now: Instant) -> Bool {
    let rate = callsPerSecond * (caller.role.isPerson ? 1 : 10)
    let full = TokenBucket(capacity: rate * Self.burstSeconds, perSecond: Double(rate), at: now)
    while let debt = debts[caller] {
      guard calls[caller, default: full].take(at: now) else { return false }
      debts[caller] = debt > 1 ? debt - 1 : nil
    }
    return calls[caller, default: full].take(at: now)
  }

  /// Charges `count` further calls for a large entry that is written already.
  mutating func charge(_ count: Int, to caller: Identity) { debts[caller, default: 0] += count }

  /// Charges one refusal to the caller's budget. Returns false if the budget is used up; the
  /// refusal then gets no entry of its own, and is only counted.
  mutating func takeRefusal(of caller: Caller, at now: Instant) -> Bool {
    var caller = caller
    var full = TokenBucket(capacity: Self.refusalsOfMember, perSecond: 10, at: now)
    if case .anonymous = caller {
      full = TokenBucket(capacity: Self.refusalsOfNetwork, perSecond: 0.1, at: now)
      if refusals[caller] == nil, refusals.count >= Self.maximumCallers {
        caller = .anonymous(network: "of other networks")
      }
    }
    if refusals[caller, default: full].take(at: now) { return true }
    counted[caller, default: 0] += 1
    return false
  }

  /// Returns the refusals that were counted since the last call, and forgets idle callers.
  mutating func summarize(at now: Instant) -> [Caller: Int] {
    func inUse(_ bucket: TokenBucket) -> TokenBucket? {
      var bucket = bucket
      bucket.refill(at: now)
      return bucket.isFull ? nil : bucket
    }
    calls = calls.compactMapValues(inUse)
    refusals = refusals.compactMapValues(inUse)
    defer { counted = [:] }
    return counted
  }
}
