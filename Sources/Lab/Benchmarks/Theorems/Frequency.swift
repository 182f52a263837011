import Base
import Glibc
import Terminal

/// How often an event occurred.
struct Frequency: Sendable, Equatable {
  var hits = 0
  var trials = 0

  var rate: Double { Double(hits) / Double(trials) }
  var percent: String { Units.fixed(100 * rate, digits: 1) + " %" }
  var json: JSONValue { .object(["hits": JSONValue(hits), "trials": JSONValue(trials)]) }

  mutating func record(_ isHit: Bool) {
    trials += 1
    if isHit { hits += 1 }
  }

  /// Returns the largest deviation of the rate from a probability that still counts as chance: five
  /// standard deviations.
  ///
  /// Two more hits are allowed, because rare events are not normally distributed.
  func margin(around probability: Double) -> Double {
    (5 * max(0, probability * (1 - probability) * Double(trials)).squareRoot() + 2) / Double(trials)
  }

  func agrees(with probability: Double) -> Bool {
    abs(rate - probability) <= margin(around: probability)
  }

  func exceeds(_ probability: Double) -> Bool { rate > probability && !agrees(with: probability) }

  /// Returns the exact probability of at least `hits` hits, if each trial hits with `chance`.
  ///
  /// Use it for a few trials, where `margin` is too wide. It overflows beyond 1,000 trials.
  func upperTail(each chance: Double) -> Double {
    (hits...trials).map { Probability.binomial($0, of: trials, each: chance) }.reduce(0, +)
  }
}

enum Probability {
  /// The binomial coefficient.
  static func ways(_ chosen: Int, of count: Int) -> Double {
    guard (0...count).contains(chosen) else { return 0 }
    return (0..<chosen).reduce(1) { $0 * Double(count - $1) / Double($1 + 1) }
  }

  /// The probability of exactly `hits` among `count` independent events.
  static func binomial(_ hits: Int, of count: Int, each chance: Double) -> Double {
    ways(hits, of: count) * pow(chance, Double(hits)) * pow(1 - chance, Double(count - hits))
  }

  /// Formats a probability as "0.00163", or below 0.0001 as "2.3e-10".
  static func text(_ value: Double) -> String {
    guard value > 0, value < 1e-4 else { return Units.fixed(value, digits: 5) }
    let exponent = log10(value).rounded(.down)
    return Units.fixed(value / pow(10, exponent), digits: 1) + "e\(Int(exponent))"
  }
}
