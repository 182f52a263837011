import Base

@testable import HammingIndex

/// The simplest search: compares with every code and sorts everything.
struct LinearScan<ID: Comparable & Hashable & Sendable> {
  private(set) var codes: [ID: UInt64] = [:]

  mutating func insert(_ id: ID, code: UInt64) { codes[id] = code }
  mutating func remove(_ id: ID) { codes[id] = nil }

  func nearest(to query: UInt64, limit: Int) -> [HammingIndex<ID>.Hit] {
    let hits = codes.map { id, code in
      HammingIndex<ID>.Hit(id: id, distance: (code ^ query).nonzeroBitCount)
    }
    return Array(hits.sorted { ($0.distance, $0.id) < ($1.distance, $1.id) }.prefix(limit))
  }
}

/// Draws codes of one length, evenly distributed or around a few centres, as a trained network
/// produces them.
struct CodeSource {
  enum Kind: CaseIterable { case even, clustered }

  private let mask: UInt64
  private let centres: [UInt64]

  init(bitCount: Int, kind: Kind, generator: inout SplitMix64) {
    let mask = bitCount == 64 ? UInt64.max : (1 << UInt64(bitCount)) - 1
    self.mask = mask
    self.centres =
      kind == .even ? [] : (0..<4).map { _ in generator.next() & mask }
  }

  func draw(_ generator: inout SplitMix64) -> UInt64 {
    guard let centre = centres.randomElement(using: &generator) else {
      return generator.next() & mask
    }
    // Flips one bit in sixteen, so that most codes of a cluster differ in a few bits or none.
    let flips = generator.next() & generator.next() & generator.next() & generator.next()
    return (centre ^ flips) & mask
  }
}
