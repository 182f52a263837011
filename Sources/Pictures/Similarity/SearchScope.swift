/// The properties of a picture by which a search filters, as numbers: its series, its anatomical
/// plane (such as axial), and flags such as its region of the body. The catalogue assigns all these
/// numbers.
public struct PictureProperties: Sendable, Equatable {
  public var series: UInt32
  public var plane: UInt8
  /// Bit flags that the catalogue derives from the picture's DICOM attributes: 1 if they state no
  /// modality, 2 if the picture shows the head, and 4 if it shows the body below the head. A
  /// ``SearchScope`` can rank pictures with chosen flags last.
  public var traits: UInt8

  /// The slot of the encoder whose embedding the picture has, or waits for. It takes the upper four
  /// bits of ``traits``. Embeddings of different slots cannot be compared.
  public var encoder: UInt8 {
    get { traits >> 4 }
    set { traits = traits & 0x0F | newValue << 4 }
  }

  public init(series: UInt32 = 0, plane: UInt8 = 0, traits: UInt8 = 0) {
    self.series = series
    self.plane = plane
    self.traits = traits
  }
}

/// A set of series, by the numbers that the catalogue gives them. It stores one bit for each number
/// up to the largest.
public struct SeriesSet: Sendable {
  private var words: [UInt64] = []

  public init() {}

  public mutating func insert(_ series: UInt32) {
    insert(1 << UInt64(series % 64), asWord: Int(series / 64))
  }

  /// Adds up to 64 series at once: each set bit k of `bits` adds the number 64 * `word` + k.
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

  /// The set as bytes: bit n % 8 of byte n / 8 is set if the set has the series with the number n.
  /// Bit 0 is the lowest.
  package var bitmap: [UInt8] { words.map(\.littleEndian).withUnsafeBytes(Array.init) }

  public func contains(_ series: UInt32) -> Bool {
    let word = Int(series / 64)
    return word < words.count && words[word] >> UInt64(series % 64) & 1 == 1
  }
}

/// The filter that decides which stored pictures a search compares.
public struct SearchScope: Sendable {
  package private(set) var series: SeriesSet?
  /// The anatomical planes, such as axial, whose pictures the search compares. Bit n is set if
  /// pictures whose ``PictureProperties/plane`` is n are admitted.
  package let planes: UInt64

  private let penalisedTraits: UInt8
  /// The number of the patient whose pictures the search leaves out, or nil. It keeps the query's
  /// own patient out of the results.
  public var omittedPatient: UInt64?
  /// The number of the series whose pictures the search leaves out, or nil. It keeps the query's
  /// own series out of the results.
  public var omittedSeries: UInt32?
  /// The encoders whose pictures the search compares. Bit n is set if it admits the slot n.
  public var encoders: UInt16
  /// The descriptors' distance at or above which a penalised picture without an embedding is last.
  private static let penaltyThreshold: UInt32 = 30_000

  /// Creates a filter that lets a search compare only some of the stored pictures.
  ///
  /// - Parameters:
  ///   - series: the series to compare, or nil for all.
  ///   - planes: the anatomical planes to compare, or nil for all. The catalogue numbers them: 0
  ///     unknown, 1 axial, 2 coronal, 3 sagittal, 4 oblique.
  ///   - penalisedTraits: a mask of the flags in ``PictureProperties/traits`` (1 no modality, 2
  ///     head, 4 below the head). A picture with one of these flags ranks last if it is hardly like
  ///     the query.
  public init(
    series: SeriesSet? = nil, planes: Set<UInt8>? = nil, penalisedTraits: UInt8 = 0,
    encoders: UInt16 = .max
  ) {
    self.encoders = encoders
    self.series = series
    self.planes = planes?.reduce(0) { $0 | 1 << UInt64($1) } ?? .max
    self.penalisedTraits = penalisedTraits
  }

  /// Leaves out all series but these.
  public mutating func narrow(to admitted: SeriesSet) {
    series = series?.intersection(admitted) ?? admitted
  }

  var admitsAll: Bool {
    series == nil && planes == .max && omittedPatient == nil && omittedSeries == nil
      && encoders == .max
  }
  func isPenalised(_ place: PictureProperties) -> Bool { place.traits & penalisedTraits != 0 }

  var hasPenalties: Bool { penalisedTraits != 0 }

  func postpones(_ place: PictureProperties, _ distance: UInt32, embeddings: Float?) -> Bool {
    guard isPenalised(place) else { return false }
    guard let embeddings else { return distance >= Self.penaltyThreshold }
    return Likeness(distance: Int(distance), embeddings: embeddings) == .hardlyAlike
  }

  func admits(_ place: PictureProperties, patient: UInt64) -> Bool {
    planes >> UInt64(place.plane) & 1 == 1 && series?.contains(place.series) != false
      && patient != omittedPatient && place.series != omittedSeries
      && encoders >> UInt16(place.encoder) & 1 == 1
  }
}

/// What each result of a search stands for: a picture, a series or a patient. The result is the
/// best picture of that unit.
public enum ResultUnit: Sendable {
  case picture, series, patient

  /// Returns the number by which pictures are grouped into results: that of the picture's patient
  /// if this unit is `patient`, and otherwise that of its series.
  public func name(of picture: Match) -> UInt64 {
    self == .patient ? picture.patient : UInt64(picture.series)
  }

  /// Reduces ranked pictures to at most `limit` results, in the same order. The units `patient` and
  /// `series` keep only the first picture of each patient or series; `picture` keeps all.
  public func first(_ limit: Int, of pictures: [Match]) -> [Match] {
    var seen: Set<UInt64> = []
    var first: [Match] = []
    for picture in pictures where first.count < limit {
      if self == .picture || seen.insert(name(of: picture)).inserted { first.append(picture) }
    }
    return first
  }
}
