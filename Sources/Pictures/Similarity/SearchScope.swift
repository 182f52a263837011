/// What the catalogue says about a picture. It chooses the meaning of all numbers.
public struct SeriesPlace: Sendable, Equatable {
  public var series: UInt32
  public var plane: UInt8
  /// Bits that may speak against the picture in a search.
  public var traits: UInt8

  public init(series: UInt32 = 0, plane: UInt8 = 0, traits: UInt8 = 0) {
    (self.series, self.plane, self.traits) = (series, plane, traits)
  }
}

/// Numbers of series, with one bit for each number up to the largest.
public struct SeriesSet: Sendable {
  private var words: [UInt64] = []

  public init() {}

  public mutating func insert(_ series: UInt32) {
    insert(1 << UInt64(series % 64), asWord: Int(series / 64))
  }

  /// Adds the numbers from 64 times `word` on that have a bit.
  package mutating func insert(_ bits: UInt64, asWord word: Int) {
    if word >= words.count { words += repeatElement(0, count: word + 1 - words.count) }
    words[word] |= bits
  }

  package var count: Int { words.reduce(0) { $0 + $1.nonzeroBitCount } }

  package var members: [UInt32] {
    words.indices.filter { words[$0] != 0 }.flatMap {
      (UInt32($0) * 64...UInt32($0) * 64 + 63).filter(contains)
    }
  }

  package mutating func formUnion(_ other: SeriesSet) {
    for at in other.words.indices.reversed() { insert(other.words[at], asWord: at) }
  }

  package mutating func subtract(_ other: SeriesSet) {
    for at in 0..<min(words.count, other.words.count) { words[at] &= ~other.words[at] }
  }

  package func intersection(_ other: SeriesSet) -> SeriesSet {
    var common = SeriesSet()
    common.words = zip(words, other.words).map(&)
    return common
  }

  /// The lowest bit of each byte comes first.
  package var bitmap: [UInt8] { words.map(\.littleEndian).withUnsafeBytes(Array.init) }

  public func contains(_ series: UInt32) -> Bool {
    let word = Int(series / 64)
    return word < words.count && words[word] >> UInt64(series % 64) & 1 == 1
  }
}

/// The pictures that a search compares.
public struct SearchScope: Sendable {
  package let series: SeriesSet?
  /// A bit for each plane.
  package let planes: UInt64

  private let doubted: UInt8
  /// Left out, because they are those of a stored query.
  public var omittedPatient: UInt64?
  public var omittedSeries: UInt32?
  /// Without an embedding, a doubted picture must be this near to count.
  private static let doubtedFrom: UInt32 = 30_000

  /// Nil admits all series, or all planes.
  /// - Parameter doubted: pictures with one of these traits come last if they are hardly alike.
  public init(series: SeriesSet? = nil, planes: Set<UInt8>? = nil, doubted: UInt8 = 0) {
    self.series = series
    self.planes = planes?.reduce(0) { $0 | 1 << UInt64($1) } ?? .max
    self.doubted = doubted
  }

  var admitsAll: Bool {
    series == nil && planes == .max && omittedPatient == nil && omittedSeries == nil
  }
  func doubts(_ place: SeriesPlace) -> Bool { place.traits & doubted != 0 }

  var hasDoubts: Bool { doubted != 0 }

  func postpones(_ place: SeriesPlace, _ distance: UInt32, embeddings: Float?) -> Bool {
    guard doubts(place) else { return false }
    guard let embeddings else { return distance >= Self.doubtedFrom }
    return Likeness(distance: Int(distance), embeddings: embeddings) == .hardlyAlike
  }

  func admits(_ place: SeriesPlace, patient: UInt64) -> Bool {
    planes >> UInt64(place.plane) & 1 == 1 && series?.contains(place.series) != false
      && patient != omittedPatient && place.series != omittedSeries
  }
}

/// What each result of a search stands for. The result is the best picture of it.
public enum ResultUnit: Sendable {
  case picture, series, patient

  /// The patient or the series of a picture.
  public func name(of picture: Match) -> UInt64 {
    self == .patient ? picture.patient : UInt64(picture.series)
  }

  /// The first picture of each unit, in the same order.
  public func first(_ limit: Int, of pictures: [Match]) -> [Match] {
    var seen: Set<UInt64> = []
    var first: [Match] = []
    for picture in pictures where first.count < limit {
      if self == .picture || seen.insert(name(of: picture)).inserted { first.append(picture) }
    }
    return first
  }
}
