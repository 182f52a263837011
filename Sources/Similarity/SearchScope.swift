/// The series of a picture, and the plane in which it lies. The catalogue gives both numbers.
public struct SeriesPlace: Sendable, Equatable {
  public var series: UInt32
  public var plane: UInt8

  public init(series: UInt32 = 0, plane: UInt8 = 0) { (self.series, self.plane) = (series, plane) }
}

/// Numbers of series, with one bit for each number up to the largest.
public struct SeriesSet: Sendable {
  private var words: [UInt64] = []

  public init() {}

  public mutating func insert(_ series: UInt32) {
    let word = Int(series / 64)
    if word >= words.count { words += repeatElement(0, count: word + 1 - words.count) }
    words[word] |= 1 << UInt64(series % 64)
  }

  public func contains(_ series: UInt32) -> Bool {
    let word = Int(series / 64)
    return word < words.count && words[word] >> UInt64(series % 64) & 1 == 1
  }
}

/// The pictures that a search compares.
public struct SearchScope: Sendable {
  private let series: SeriesSet?
  /// A bit for each plane.
  private let planes: UInt64

  /// Nil admits all series, or all planes.
  public init(series: SeriesSet? = nil, planes: Set<UInt8>? = nil) {
    self.series = series
    self.planes = planes?.reduce(0) { $0 | 1 << UInt64($1) } ?? .max
  }

  var admitsAll: Bool { series == nil && planes == .max }

  func admits(_ place: SeriesPlace) -> Bool {
    planes >> UInt64(place.plane) & 1 == 1 && series?.contains(place.series) != false
  }
}

/// What each result of a search stands for. The result is the best picture of it.
public enum ResultUnit: Sendable {
  case picture, series, patient

  /// The first picture of each unit, in the same order.
  public func first(_ limit: Int, of pictures: [DescriptorSet.Match]) -> [DescriptorSet.Match] {
    var seen: Set<UInt64> = []
    var first: [DescriptorSet.Match] = []
    for picture in pictures where first.count < limit {
      let name = self == .patient ? picture.patient : UInt64(picture.series)
      if self == .picture || seen.insert(name).inserted { first.append(picture) }
    }
    return first
  }
}
