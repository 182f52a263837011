/// All masks of a given width, ordered by their number of bits. Buckets near a code are visited in
/// this order.
struct MaskTable: Sendable {
  /// Every value of the width, ordered by the number of bits, then by value.
  let masks: [UInt16]
  /// The start of the masks with r bits, for r from 0 to width + 1.
  let begins: [Int]

  /// The tables of all widths, which all indexes share: a table for 16 bits takes 128 KiB.
  private static let tables = (1...16).map { MaskTable(making: $0) }

  init(width: Int) {
    precondition((1...16).contains(width), "masks of \(width) bits")
    self = Self.tables[width - 1]
  }

  private init(making width: Int) {
    let size = 1 << width
    var begins = Array(repeating: 0, count: width + 2)
    for mask in 0..<size { begins[mask.nonzeroBitCount + 1] += 1 }
    for radius in 1..<begins.count { begins[radius] += begins[radius - 1] }
    var next = begins
    var masks = Array(repeating: UInt16(0), count: size)
    for mask in 0..<size {
      masks[next[mask.nonzeroBitCount]] = UInt16(mask)
      next[mask.nonzeroBitCount] += 1
    }
    self.masks = masks
    self.begins = begins
  }

  /// Returns the masks with exactly this number of bits.
  func masks(radius: Int) -> ArraySlice<UInt16> { masks[begins[radius]..<begins[radius + 1]] }
}
