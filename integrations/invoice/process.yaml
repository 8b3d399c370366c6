# An invoice is uploaded, validated, approved and archived. Those above 500.00 wait for an approver.
schemas:
  billing: billing.ipldsch
buckets:
  customers: billing:Customer
  invoices: billing:Invoice
  archive: billing:Invoice
streams:
  invoices/*: billing:InvoiceEvent
worker: node worker.mjs
timeout_secs: 120

scenarios:
  - name: a small invoice is approved and archived
    given:
      - &customer
        put: {path: customers/shop.json, data: {name: Corner shop}}
    when:
      - put:
          path: invoices/1.json
          data: &small
            customer: {$link: customers/shop.json}
            lines: [{description: Paper, cents: 700}, {description: Ink, cents: 500}]
            total_cents: 1200
    then:
      - event: {stream: invoices/1.json, type: Validated, data: {invoice: {$link: invoices/1.json}}}
      - event: {stream: invoices/1.json, type: Approved, data: {by: automatic}}
      - event: {stream: invoices/1.json, type: Archived, caused_by: invoices/1.json}
      - object: {path: archive/1.json, data: *small}

  - name: an invoice can have any file name
    given: [*customer]
    when:
      - put: {path: &path "invoices/2026/März #7 (50% + VAT).json", data: *small}
    then:
      - event: {stream: "invoices/2026_M_rz_7_50_VAT_.json:04867226a5f4ed099df5788fbfefadeb", type: Archived, caused_by: *path}
      - object: {path: "archive/2026/März #7 (50% + VAT).json", data: *small}

  - name: a large invoice waits for its approval
    given:
      - *customer
      - put:
          path: invoices/2.json
          data:
            customer: {$link: customers/shop.json}
            lines: [{description: Printer, cents: 90000}]
            total_cents: 90000
      - event: {stream: invoices/2.json, type: Validated}
      - no_event: {stream: invoices/2.json}
    when:
      - append: {stream: invoices/2.json, type: Approved, data: {by: finance}}
    then:
      - event: {stream: invoices/2.json, type: Archived, data: {path: archive/2.json}}

  - name: an invoice with a wrong total is rejected
    given: [*customer]
    when:
      - put:
          path: invoices/3.json
          data: {customer: {$link: customers/shop.json}, lines: [], total_cents: 100}
    then:
      - event: {stream: invoices/3.json, type: Rejected}
      - no_event: {stream: invoices/3.json}

  - name: a malformed invoice is not stored
    when:
      - put: {path: invoices/4.json, data: {customer: Corner shop}, rejected: "field customer: expected &Customer"}
