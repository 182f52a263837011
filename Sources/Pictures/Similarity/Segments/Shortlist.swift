import CKernels

/// The first stage of a search. It scans the descriptors and sketches in the segments of the search
/// index, and selects the pictures that may be nearest, so that only their full embeddings must be
/// read (docs/design/site.md#the-index).
public struct Shortlist {
  /// The sizes of the first stage of a search: how many blocks of 16 stored pictures it examines
  /// closely, and how many pictures it passes on as candidates for each ranking (by descriptors
  /// alone, or with embeddings).
  public struct Size: Sendable {
    /// The number of blocks, of 16 stored pictures each, whose descriptors the first stage of a
    /// search compares exactly with the query. It takes the blocks with the least estimated
    /// distances, this many for each ranking (by descriptors alone, or with embeddings). It takes
    /// more if they cover fewer patients, series or pictures than the search wants.
    public var blocks: Int
    public var pictures = Search.shortlist

    public init(forPictures count: Int) { blocks = max(2048, count / 2048) }
  }

  private let segments: [PictureSegment]
  private let query: CandidateQuery
  private let probes: [EmbeddingSketches.Probe]

  private static let block = SFMEDIR_DESCRIPTOR_BLOCK
  private static let blocksInSegment = PictureSegment.capacity / block
  /// The number of pairs of a descriptor's values from which distances are estimated. Its first
  /// values depend least on the view.
  private static let estimatedPairs = 16
  /// The pictures that are kept of each unit, because estimates may not tell which slice of a
  /// patient is the nearest.
  private static let picturesOfUnit = 4
  /// The minima of `sfmedir_block_minima`, and the one that stands for infinity.
  private static let orders = 3
  private static let infinite = 0x7F80

  /// Selects the stored pictures that may be nearest to a query, and returns their positions in
  /// each segment of the search index, ascending. Scans all pictures, so do not call it on an event
  /// loop.
  ///
  /// - Parameter given: how many pictures to examine and to select, or nil for a default that suits
  ///   the number of segments.
  public static func slots(
    in segments: [PictureSegment], for query: CandidateQuery, size given: Size? = nil
  ) -> [[Int]] {
    if segments.isEmpty { return [] }
    var size = given ?? Size(forPictures: segments.count * PictureSegment.capacity)
    var all = Set(Shortlist(segments, query).positions(size))
    size.pictures /= 8
    for example in query.examples {
      let own = CandidateQuery(
        DescriptorQuery(example.descriptor), query.encoded?.replaced(by: example), in: query.scope,
        count: 1, of: .picture)
      all.formUnion(Shortlist(segments, own).positions(size))
    }
    return all.sorted().reduce(into: segments.map { _ in [] }) {
      $0[$1 / PictureSegment.capacity].append($1 % PictureSegment.capacity)
    }
  }

  private init(_ segments: [PictureSegment], _ query: CandidateQuery) {
    self.segments = segments
    self.query = query
    probes =
      query.encoded.map { encoded in segments.map { $0.sketches.probe(for: encoded.embedding) } }
      ?? []
  }

  private func positions(_ size: Size) -> [Int] {
    let units = max(query.count, Search.shortlistUnits)
    guard query.encoded != nil else {
      // The descriptors are in memory, so their ranking stays exact.
      let all = Array(0..<segments.count * Self.blocksInSegment)
      return distances(in: all).nearest(.descriptors, units, query.unit, pictures: size.pictures)
    }
    let minima = minima()
    var count = max(size.blocks, 2 * units)
    while true {
      let (blocks, areAll) = Self.nearest(count, by: minima)
      var distances = distances(in: blocks)
      func list(_ order: Distances.Order, _ pictures: Int) -> [Int] {
        distances.nearest(
          order, units, query.unit, pictures: max(1, pictures), each: Self.picturesOfUnit
        ).map {
          Self.position($0, in: blocks)
        }
      }
      // A few patients may have most of the nearest blocks.
      let needed = distances.nearest(.fused, units, query.unit, pictures: 1, each: .max)
      let names = Set(needed.map { name(ofUnitAt: Self.position($0, in: blocks)) })
      guard areAll || names.count >= units && 2 * Set(needed.map { $0 / Self.block }).count <= count
      else {
        count *= 4
        continue
      }
      let fused = list(.fused, size.pictures) + list(.withoutEmbedding, 1)
      let robust = list(.embeddedByDescriptors, size.pictures) + list(.descriptors, 1)
      // The nearest embedding shows whether anything like the query is stored.
      distances.descriptorWeight = 0
      return fused + robust + list(.fused, size.pictures / 16)
    }
  }

  private static func position(_ number: Int, in blocks: [Int]) -> Int {
    blocks[number / block] * block + number % block
  }

  private func run(at position: Int) -> PictureSegment.Run {
    segments[position / PictureSegment.capacity].run(of: position % PictureSegment.capacity)
  }

  private func name(ofUnitAt position: Int) -> UInt64 {
    switch query.unit {
    case .picture: UInt64(position)
    case .series: UInt64(run(at: position).place.series)
    case .patient: run(at: position).patient
    }
  }

  /// The least estimates of all blocks: [block][order].
  private func minima() -> [UInt16] {
    let views = query.descriptor.coveringViews
    let blocks = Self.blocksInSegment
    var marks = [UInt8](repeating: 0, count: PictureSegment.capacity)
    var p = [UInt32](repeating: 0, count: marks.count)
    var e = [Float](repeating: 0, count: marks.count)
    var minima = [UInt16](repeating: .max, count: segments.count * blocks * Self.orders)
    for (number, segment) in segments.enumerated()
    where segment.mark(for: query.scope, into: &marks) {
      sfmedir_descriptor_estimates(segment.descriptors, blocks, views, Self.estimatedPairs, &p)
      segment.sketches.distances(to: probes[number], in: 0..<blocks, into: &e)
      minima.withUnsafeMutableBufferPointer {
        sfmedir_block_minima(p, e, marks, blocks, $0.baseAddress! + number * blocks * Self.orders)
      }
    }
    return minima
  }

  /// The blocks that are among the nearest in any order, and whether the scope has no others.
  private static func nearest(_ count: Int, by minima: [UInt16]) -> ([Int], areAll: Bool) {
    let limits = (0..<orders).map { order in
      var counts = [Int32](repeating: 0, count: 1 << 16)
      for at in stride(from: order, to: minima.count, by: orders) { counts[Int(minima[at])] += 1 }
      var sum = 0
      let last = (0..<infinite).first {
        sum += Int(counts[$0])
        return sum >= count
      }
      return UInt16(last.map { $0 + 1 } ?? infinite)
    }
    let blocks = (0..<minima.count / orders).filter {
      minima[$0 * orders] < limits[0] || minima[$0 * orders + 1] < limits[1]
        || minima[$0 * orders + 2] < limits[2]
    }
    return (blocks, limits[0] == infinite)
  }

  /// The exact p and the estimate of e for the pictures of ascending blocks.
  private func distances(in blocks: [Int]) -> Distances {
    var p = [UInt32](repeating: 0, count: blocks.count * Self.block)
    var e = [Float](repeating: .infinity, count: probes.isEmpty ? 0 : p.count)
    var embedded = SeriesSet()
    var rest = blocks[...]
    while let first = rest.first {
      let number = first / Self.blocksInSegment
      let segment = segments[number]
      let own = rest.prefix { $0 / Self.blocksInSegment == number }.map {
        $0 % Self.blocksInSegment
      }
      var at = rest.startIndex * Self.block
      rest.removeFirst(own.count)
      p.withUnsafeMutableBufferPointer { compare(own, of: segment, into: $0.baseAddress! + at) }
      for block in own {
        if !probes.isEmpty {
          e.withUnsafeMutableBufferPointer {
            segment.sketches.distances(
              to: probes[number], in: block..<block + 1, into: $0.baseAddress! + at)
          }
        }
        for slot in block * Self.block..<(block + 1) * Self.block {
          defer { at += 1 }
          guard slot < segment.count, case let run = segment.run(of: slot), !run.isRemoved,
            query.scope.admits(run.place, patient: run.patient)
          else {
            p[at] = Distances.excluded
            if !e.isEmpty { e[at] = .infinity }
            continue
          }
          p[at] = min(p[at], Distances.largest)
          if !e.isEmpty, e[at] < .infinity { embedded.insert(run.place.series) }
        }
      }
    }
    var distances = Distances(descriptors: p, embeddings: e, query.encoded, query.scope) {
      let run = run(at: Self.position($0, in: blocks))
      return (run.place, run.patient)
    }
    distances.embeddedSeries = embedded
    return distances
  }

  /// Writes the descriptors' distances of some blocks. It gathers them first, because each call of
  /// the kernel prepares all views.
  private func compare(
    _ blocks: [Int], of segment: PictureSegment, into p: UnsafeMutablePointer<UInt32>
  ) {
    var values = segment.descriptors
    if blocks.count < Self.blocksInSegment {
      let size = Self.block * Descriptor.byteCount
      values = []
      values.reserveCapacity(blocks.count * size)
      for block in blocks { values += segment.descriptors[block * size..<(block + 1) * size] }
    }
    let views = query.descriptor
    sfmedir_descriptor_distances(
      values, blocks.count, views.views, views.viewCount, views.content, p)
  }
}
