"""What the commands and the page share in their dialog with a person: options, screens and questions."""
